//! The record of the conditions as one item of the small state: a sequence of parts, each after a byte that names it.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::cluster_state::conditions::{Conditions, Contact, Failing, HeldLevel, StandbyPosition, Uploads};
use crate::cluster_state::role::{Demotion, Obstacle, Promotion, Purpose, Succession};
use crate::identity::ClusterId;
use crate::records::layout;
use crate::records::sealed::{self, Damage};

const FAILURE: u8 = 1;
const HELD_LEVEL: u8 = 2;
const SYNCED: u8 = 3;
const CONTACT: u8 = 4;
const FOREIGN: u8 = 5;
const HALTED: u8 = 6;
const OUTDATED: u8 = 7;
const TURN: u8 = 8;
const DEMOTION: u8 = 9;
const PROMOTION: u8 = 10;
const HANDOVER: u8 = 11;
const DISCARDED: u8 = 12;
const OBSTACLE: u8 = 13;
const SOURCE_HAS_AUTH: u8 = 14;
/// Follows the promotion that it describes.
const PURPOSE: u8 = 15;
const MOVE_TARGET: u8 = 16;
const REPLACED_AT: u8 = 17;
const POSITION: u8 = 18;

pub(crate) fn encode(
    Conditions { failures, held_level, standby, succession, positions }: &Conditions,
) -> (Bytes, Bytes) {
    let mut out = Vec::new();
    let mut part = |name: u8, numbers: &[u64], texts: &[&str]| {
        out.push(name);
        out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        for text in texts {
            out.put_u64_le(text.len() as u64);
            out.put_slice(text.as_bytes());
        }
    };
    for (uploads, Failing { member, since, reported, after, reason }) in failures {
        let numbers = [*uploads as u64, *since, *reported, after.is_some().into(), after.unwrap_or(0) as u64];
        part(FAILURE, &numbers, &[member, reason]);
    }
    if let Some(HeldLevel { term, reason }) = held_level {
        part(HELD_LEVEL, &[*term], &[reason]);
    }
    if let Some(time) = standby.synced {
        part(SYNCED, &[time as u64], &[]);
    }
    if let Some(Contact { at, behind }) = standby.contact {
        part(CONTACT, &[at as u64, behind as u64], &[]);
    }
    for (standby, StandbyPosition { revision, reported }) in positions {
        part(POSITION, &[*standby, revision.cast_unsigned(), *reported], &[]);
    }
    encode_succession(succession, part);
    let flags = [(FOREIGN, standby.is_foreign), (HALTED, standby.is_halted), (OUTDATED, standby.is_outdated)];
    out.extend(flags.into_iter().filter_map(|(name, holds)| holds.then_some(name)));
    sealed::item(layout::CONDITIONS, &[], &out)
}

pub(crate) fn read(mut body: &[u8]) -> Result<Conditions, Damage> {
    let (mut all, rest) = (Conditions::default(), &mut body);
    while let Ok(name) = rest.try_get_u8() {
        match name {
            FAILURE => {
                let uploads = Uploads::from_number(number(rest)?).ok_or(Damage::Number)?;
                let (since, reported) = (number(rest)?, number(rest)?);
                let after = optional(rest)?.map(|revision| revision as i64);
                let (member, reason) = (text(rest)?, text(rest)?);
                all.failures.insert(uploads, Failing { member, since, reported, after, reason });
            }
            HELD_LEVEL => all.held_level = Some(HeldLevel { term: number(rest)?, reason: text(rest)? }),
            SYNCED => all.standby.synced = Some(number(rest)? as i64),
            CONTACT => {
                all.standby.contact =
                    Some(Contact { at: number(rest)? as i64, behind: number(rest)? as i64 });
            }
            POSITION => {
                let standby = number(rest)?;
                let position =
                    StandbyPosition { revision: number(rest)?.cast_signed(), reported: number(rest)? };
                all.positions.insert(standby, position);
            }
            FOREIGN => all.standby.is_foreign = true,
            HALTED => all.standby.is_halted = true,
            OUTDATED => all.standby.is_outdated = true,
            _ => read_succession(name, rest, &mut all.succession)?,
        }
    }
    Ok(all)
}

fn encode_succession(succession: &Succession, mut part: impl FnMut(u8, &[u64], &[&str])) {
    let Succession {
        turn,
        demotion,
        promotion,
        cursor,
        handover,
        predecessor,
        source_has_auth,
        discarded,
        obstacle,
        is_move_target,
        replaced_at,
    } = succession;
    if [*turn, *cursor, *predecessor] != [0; 3] {
        part(TURN, &[*turn, *cursor, *predecessor], &[]);
    }
    if let Some(Demotion { primary, address, seal }) = demotion {
        part(DEMOTION, &[*primary, seal.is_some().into(), seal.unwrap_or(0)], &[address]);
    }
    if let Some(Promotion { turn, from, last_revision, revision, synced, is_clean, purpose }) = *promotion {
        let [last, revision, time] =
            [last_revision, revision, synced.unwrap_or(0)].map(|number| number as u64);
        part(PROMOTION, &[turn, from, last, revision, synced.is_some().into(), time, is_clean.into()], &[]);
        if let Some(purpose) = purpose {
            part(PURPOSE, &[(purpose == Purpose::Failover).into()], &[]);
        }
    }
    if *replaced_at != 0 {
        part(REPLACED_AT, &[replaced_at.cast_unsigned()], &[]);
    }
    if *is_move_target {
        part(MOVE_TARGET, &[], &[]);
    }
    if *source_has_auth {
        part(SOURCE_HAS_AUTH, &[], &[]);
    }
    if let Some(turn) = handover {
        part(HANDOVER, &[*turn], &[]);
    }
    if let Some((cluster, timeline)) = discarded {
        part(DISCARDED, &[cluster.0, *timeline], &[]);
    }
    if let Some(Obstacle { at, two_primaries, text }) = obstacle {
        part(OBSTACLE, &[*at as u64, (*two_primaries).into()], &[text]);
    }
}

fn read_succession(name: u8, rest: &mut &[u8], all: &mut Succession) -> Result<(), Damage> {
    match name {
        TURN => (all.turn, all.cursor, all.predecessor) = (number(rest)?, number(rest)?, number(rest)?),
        DEMOTION => {
            all.demotion =
                Some(Demotion { primary: number(rest)?, seal: optional(rest)?, address: text(rest)? });
        }
        PROMOTION => {
            all.promotion = Some(Promotion {
                turn: number(rest)?,
                from: number(rest)?,
                last_revision: number(rest)? as i64,
                revision: number(rest)? as i64,
                synced: optional(rest)?.map(|time| time as i64),
                is_clean: number(rest)? != 0,
                purpose: None,
            });
        }
        PURPOSE => {
            let purpose = if number(rest)? == 0 { Purpose::Drill } else { Purpose::Failover };
            all.promotion.as_mut().ok_or(Damage::Number)?.purpose = Some(purpose);
        }
        REPLACED_AT => all.replaced_at = number(rest)?.cast_signed(),
        MOVE_TARGET => all.is_move_target = true,
        SOURCE_HAS_AUTH => all.source_has_auth = true,
        HANDOVER => all.handover = Some(number(rest)?),
        DISCARDED => all.discarded = Some((ClusterId(number(rest)?), number(rest)?)),
        OBSTACLE => {
            all.obstacle = Some(Obstacle {
                at: number(rest)? as i64,
                two_primaries: number(rest)? != 0,
                text: text(rest)?,
            });
        }
        _ => return Err(Damage::Number),
    }
    Ok(())
}

fn optional(rest: &mut &[u8]) -> Result<Option<u64>, Damage> {
    Ok((number(rest)? != 0).then_some(number(rest)?))
}

fn number(rest: &mut &[u8]) -> Result<u64, Damage> {
    rest.try_get_u64_le().map_err(|_| Damage::Truncated)
}

fn text(rest: &mut &[u8]) -> Result<String, Damage> {
    let length = usize::try_from(number(rest)?).map_err(|_| Damage::Number)?;
    let bytes = rest.split_off(..length).ok_or(Damage::Truncated)?;
    str::from_utf8(bytes).map(str::to_owned).map_err(|_| Damage::Text)
}
