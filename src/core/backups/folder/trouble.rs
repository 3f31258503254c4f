//! Failures of automatic backups as events of the cluster, which `setstone status` finds by their texts. Pure.

/// What can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Uploads {
    Backups,
    Changes,
    /// A restore from the folder.
    Restore,
    /// The setting of the age of backups.
    Retention,
}

impl Uploads {
    pub(crate) const ALL: [Self; 4] = [Self::Backups, Self::Changes, Self::Restore, Self::Retention];
    /// The text of the event that ends failures of all kinds.
    pub(crate) const OFF: &str = "automatic backups are switched off";

    fn failing(self) -> &'static str {
        match self {
            Self::Backups => "automatic backups fail: ",
            Self::Changes => "uploads of changes fail: ",
            Self::Restore => "a restore from the folder of backups would not give the newest state: ",
            Self::Retention => "backups are kept as if --backup-keep-for were not set: ",
        }
    }

    /// Returns the text of the event that ends a failure.
    pub(crate) fn works(self) -> &'static str {
        match self {
            Self::Backups => "automatic backups work again",
            Self::Changes => "uploads of changes work again",
            Self::Restore => "a restore from the folder of backups gives the newest state again",
            Self::Retention => "backups are kept as the settings say again",
        }
    }

    /// Returns the text of the event for a failure.
    pub(crate) fn fails(self, why: &str) -> String {
        format!("{}{why}", self.failing())
    }

    /// Returns the reason for an event about changes. It tells the next leader which writes wait.
    pub(crate) fn after(revision: i64, why: &str) -> String {
        format!("after revision {revision}: {why}")
    }

    /// Returns the revision that [`Uploads::after`] has put into the text of an event.
    pub(crate) fn revision_in(text: &str) -> Option<i64> {
        text.strip_prefix(Self::Changes.failing())?
            .strip_prefix("after revision ")?
            .split_once(':')?
            .0
            .parse()
            .ok()
    }

    /// Returns whether two texts of events begin with the same words. Their numbers and details may differ.
    pub(crate) fn are_alike(one: &str, other: &str) -> bool {
        let words = |text: &str| {
            text.split_whitespace()
                .take(20)
                .filter(|word| !word.contains(char::is_numeric))
                .collect::<String>()
        };
        words(one) == words(other)
    }

    /// Returns those texts of events that are failures which have not ended. The oldest event comes first.
    pub(crate) fn failures<'a>(texts: &(impl Iterator<Item = &'a str> + Clone)) -> Vec<&'a str> {
        let of = |uploads: Self| uploads.failure(texts.clone(), |text| text);
        Self::ALL.into_iter().filter_map(of).collect()
    }

    /// Returns the event of a failure that has not ended. The oldest event comes first.
    pub(crate) fn failure<E>(self, events: impl Iterator<Item = E>, text: fn(&E) -> &str) -> Option<E> {
        let is_failure = |event: &E| text(event).starts_with(self.failing());
        let is_end = |event: &E| text(event) == self.works() || text(event) == Self::OFF;
        events.filter(|event| is_failure(event) || is_end(event)).last().filter(is_failure)
    }
}
