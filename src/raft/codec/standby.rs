//! Changes of the role and portions of a feed, as messages.

use std::collections::BTreeMap;

use super::conditions::{findings_from_wire, findings_to_wire};
use super::error::CodecError;
use super::items::{change_from_content, item_to_content, plain_item_from_content};
use crate::backups::snapshot::bare_change;
use crate::mvcc::auth::Accounts;
use crate::mvcc::cluster::ClusterEvent;
use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::mvcc::restore::{Portion, Repeat, RestoreItem};
use crate::mvcc::role::{Obstacle, Purpose, RoleChange};
use crate::proto::content::Lease;
use crate::proto::standby::role_change::Change as Wire;
use crate::proto::{changes, standby as pb};

pub(crate) fn role_to_wire(turn: u64, change: RoleChange) -> pb::RoleChange {
    let change = match change {
        RoleChange::Demote { primary, address, halts } => {
            Wire::Demote(pb::Demote { primary, address, halts })
        }
        RoleChange::Seal(turn) => Wire::Seal(turn),
        RoleChange::Open(handover) => Wire::Open(handover),
        RoleChange::Force(least) => Wire::Force(least),
        RoleChange::ForceFor(Purpose::Drill, least) => Wire::Drill(least),
        RoleChange::ForceFor(Purpose::Failover, least) => Wire::Failover(least),
        RoleChange::DrillToFailover => Wire::DrillToFailover(pb::Nothing {}),
        RoleChange::MoveTarget(is_target) => Wire::MoveTarget(is_target),
        RoleChange::ReplacedAt(revision) => Wire::ReplacedAt(revision),
        RoleChange::Cancel => Wire::Cancel(pb::Nothing {}),
        RoleChange::Reinstate(seal) => Wire::Reinstate(pb::Reinstate { seal }),
        RoleChange::Halt => Wire::Halt(pb::Nothing {}),
        RoleChange::Discard => Wire::Discard(pb::Nothing {}),
        RoleChange::Report(obstacle) => Wire::Report(pb::Report {
            obstacle: obstacle.map(|Obstacle { at, two_primaries, text }| pb::Obstacle {
                at,
                two_primaries,
                text,
            }),
        }),
    };
    pb::RoleChange { turn, change: Some(change) }
}

/// Returns a change with its turn. Cuts texts as those of events are, so that the record stays small.
pub(crate) fn role_from_wire(wire: pb::RoleChange) -> Result<(u64, RoleChange), CodecError> {
    let cut = |text: String| ClusterEvent::cut(&text);
    let change = match wire.change.ok_or(CodecError::Missing("change of the role"))? {
        Wire::Demote(pb::Demote { primary, address, halts }) => {
            RoleChange::Demote { primary, address: cut(address), halts }
        }
        Wire::Seal(turn) => RoleChange::Seal(turn),
        Wire::Open(handover) => RoleChange::Open(handover),
        Wire::Force(least) => RoleChange::Force(least),
        Wire::Drill(least) => RoleChange::ForceFor(Purpose::Drill, least),
        Wire::Failover(least) => RoleChange::ForceFor(Purpose::Failover, least),
        Wire::DrillToFailover(_) => RoleChange::DrillToFailover,
        Wire::MoveTarget(is_target) => RoleChange::MoveTarget(is_target),
        Wire::ReplacedAt(revision) => RoleChange::ReplacedAt(revision),
        Wire::Cancel(_) => RoleChange::Cancel,
        Wire::Reinstate(pb::Reinstate { seal }) => RoleChange::Reinstate(seal),
        Wire::Halt(_) => RoleChange::Halt,
        Wire::Discard(_) => RoleChange::Discard,
        Wire::Report(pb::Report { obstacle }) => {
            RoleChange::Report(obstacle.map(|pb::Obstacle { at, two_primaries, text }| Obstacle {
                at,
                two_primaries,
                text: cut(text),
            }))
        }
    };
    Ok((wire.turn, change))
}

pub(crate) fn portion_to_wire(portion: Portion) -> pb::Portion {
    let Portion {
        cursor,
        next,
        predecessor,
        repeat,
        granted,
        has_all_leases,
        accounts,
        limits,
        handover,
        found,
    } = portion;
    let Repeat { source, leases: named, changes, ended_leases: ended, compacted } = repeat;
    let leases = |all: BTreeMap<i64, i64>| all.into_iter().map(|(id, ttl)| Lease { id, ttl }).collect();
    let limit =
        |Limit { prefix, most: Amount { keys, bytes }, name }| changes::Limit { prefix, keys, bytes, name };
    let rest = changes::Rest {
        is_whole: has_all_leases,
        granted: leases(granted),
        ended,
        users: accounts.map(accounts_to_wire),
        limits: limits.map(|all| changes::Limits { limits: all.into_iter().map(limit).collect() }),
    };
    let changes = changes.into_iter().map(bare_change).collect();
    let piece =
        Some(changes::Piece { changes, named: leases(named), rest: Some(rest), ..changes::Piece::default() });
    pb::Portion {
        cursor,
        next,
        source,
        predecessor,
        piece,
        compacted,
        handover,
        found: Some(findings_to_wire(found)),
    }
}

pub(crate) fn portion_from_wire(wire: pb::Portion) -> Result<Portion, CodecError> {
    let pb::Portion { cursor, next, source, predecessor, piece, compacted, handover, found } = wire;
    let changes::Piece { changes, named, rest, .. } = piece.unwrap_or_default();
    let changes::Rest { is_whole, granted, ended, users, limits } = rest.unwrap_or_default();
    let leases = |all: Vec<Lease>| all.into_iter().map(|lease| (lease.id, lease.ttl)).collect();
    let limit =
        |changes::Limit { prefix, keys, bytes, name }| Limit { prefix, most: Amount { keys, bytes }, name };
    let changes = changes.into_iter().map(change_from_content).collect();
    Ok(Portion {
        cursor,
        next,
        predecessor,
        repeat: Repeat { source, leases: leases(named), changes, ended_leases: ended, compacted },
        granted: leases(granted),
        has_all_leases: is_whole,
        accounts: users.map(accounts_from_wire).transpose()?,
        limits: limits.map(|all| all.limits.into_iter().map(limit).collect()).or(is_whole.then(Vec::new)),
        handover,
        found: findings_from_wire(found.unwrap_or_default()),
    })
}

fn accounts_to_wire(Accounts { enabled, revision, users, roles }: Accounts) -> changes::Users {
    let roles = roles.into_iter().map(|(name, permissions)| RestoreItem::Role(name, permissions));
    let users = users.into_iter().map(|(name, user)| RestoreItem::User(name, user));
    changes::Users { enabled, revision, items: roles.chain(users).map(item_to_content).collect() }
}

fn accounts_from_wire(
    changes::Users { enabled, revision, items }: changes::Users,
) -> Result<Accounts, CodecError> {
    let mut accounts = Accounts { enabled, revision, ..Accounts::default() };
    for item in items {
        match plain_item_from_content(item)? {
            RestoreItem::Role(name, permissions) => drop(accounts.roles.insert(name, permissions)),
            RestoreItem::User(name, user) => drop(accounts.users.insert(name, user)),
            RestoreItem::Lease { .. } | RestoreItem::Limit(_) | RestoreItem::Change(_) => {
                return Err(CodecError::Missing("user or role"));
            }
        }
    }
    Ok(accounts)
}
