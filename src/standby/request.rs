//! What an operator can ask for, and which action does it.

use super::actions::{Actions, Done};
use super::sides::errors::Failure;
use super::sides::source_cluster::SourceCluster;
use super::{copier, losses};

/// A command of `setstone migrate` or `setstone standby`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// `migrate`
    Move,
    /// `migrate --check`
    Check,
    /// `migrate --cut-over --check`
    CheckCutOver,
    /// `migrate --cut-over`
    CutOver,
    /// `migrate --abort`
    Abort,
    /// `standby follow`
    Follow,
    /// `standby promote --dry-run`
    CheckPromotion,
    /// `standby promote`
    Promote,
    /// `standby promote --force`
    Force,
    /// `standby promote --drill`
    Drill,
    /// `standby demote`
    Demote,
    /// `standby reload`, and `migrate --overwrite`
    Reload,
}

impl Request {
    /// Describes the data that the request would give up, if it may. Changes nothing.
    pub async fn loss(
        self,
        old: Option<&SourceCluster>,
        actions: &mut Actions,
    ) -> Result<Option<Done>, Failure> {
        let to = &mut actions.to;
        Ok(match self {
            Self::Drill => Some(losses::of_drill(to).await?),
            Self::Force => losses::of_force(old, to).await?,
            Self::Reload => Some(Box::pin(losses::of_reload(named(old)?, to)).await?),
            Self::Move
            | Self::Check
            | Self::CheckCutOver
            | Self::CutOver
            | Self::Abort
            | Self::Follow
            | Self::CheckPromotion
            | Self::Promote
            | Self::Demote => None,
        })
    }

    /// Executes the request, without a question.
    pub async fn run(self, old: Option<&SourceCluster>, actions: &mut Actions) -> Result<Done, Failure> {
        Ok(match self {
            Self::Move => Box::pin(actions.follow(named(old)?)).await?,
            Self::Check | Self::CheckCutOver => {
                Box::pin(actions.check(named(old)?, self == Self::CheckCutOver)).await?
            }
            Self::CutOver => Box::pin(actions.copy_or_cut_over(named(old)?)).await?,
            Self::Abort => actions.abort().await?,
            Self::Follow => {
                match Box::pin(copier::run(named(old)?, &mut actions.to, &actions.progress)).await {}
            }
            Self::CheckPromotion => Box::pin(actions.check_promotion(old)).await?,
            Self::Promote | Self::Force => Box::pin(actions.promote(old, self == Self::Force)).await?,
            Self::Drill => {
                // A switchover may have happened while the question was open.
                losses::of_drill(&mut actions.to).await?;
                Box::pin(actions.drill()).await?
            }
            Self::Demote => Box::pin(actions.demote(named(old)?)).await?,
            Self::Reload => Box::pin(actions.overwrite(named(old)?)).await?,
        })
    }
}

fn named(old: Option<&SourceCluster>) -> Result<&SourceCluster, Failure> {
    old.ok_or_else(|| Failure::Failed("name the source with --from".into()))
}
