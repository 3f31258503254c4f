//! Failures of automatic backups as events of the cluster, which `setstone status` finds by their texts. Pure.

/// What members upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Uploads {
    Backups,
    Changes,
}

impl Uploads {
    fn failing(self) -> &'static str {
        match self {
            Self::Backups => "automatic backups fail: ",
            Self::Changes => "uploads of changes fail: ",
        }
    }

    /// Returns the text of the event that ends a failure.
    pub(crate) fn works(self) -> &'static str {
        match self {
            Self::Backups => "automatic backups work again",
            Self::Changes => "uploads of changes work again",
        }
    }

    /// Returns the text of the event for a failure.
    pub(crate) fn fails(self, why: &str) -> String {
        format!("{}{why}", self.failing())
    }

    /// Returns those texts of events that are failures which have not ended. The oldest event comes first.
    pub(crate) fn failures<'a>(texts: &(impl Iterator<Item = &'a str> + Clone)) -> Vec<&'a str> {
        let of = |uploads: Self| uploads.failure(texts.clone(), |text| text);
        [Self::Backups, Self::Changes].into_iter().filter_map(of).collect()
    }

    /// Returns the event of a failure that has not ended. The oldest event comes first.
    pub(crate) fn failure<E>(self, events: impl Iterator<Item = E>, text: fn(&E) -> &str) -> Option<E> {
        let is_failure = |event: &E| text(event).starts_with(self.failing());
        events.filter(|event| is_failure(event) || text(event) == self.works()).last().filter(is_failure)
    }
}
