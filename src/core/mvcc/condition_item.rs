//! The record of the conditions as one item of the small state: a sequence of parts, each after a byte that names it.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::conditions::{Conditions, Contact, Failing, HeldLevel, Uploads};
use super::layout;
use super::sealed::{self, Damage};

const FAILURE: u8 = 1;
const HELD_LEVEL: u8 = 2;
const SYNCED: u8 = 3;
const CONTACT: u8 = 4;
const FOREIGN: u8 = 5;
const HALTED: u8 = 6;
const OUTDATED: u8 = 7;

pub(super) fn encode(Conditions { failures, held_level, standby }: &Conditions) -> (Bytes, Bytes) {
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
    let flags = [(FOREIGN, standby.is_foreign), (HALTED, standby.is_halted), (OUTDATED, standby.is_outdated)];
    out.extend(flags.into_iter().filter_map(|(name, holds)| holds.then_some(name)));
    sealed::item(layout::CONDITIONS, &[], &out)
}

pub(super) fn read(mut body: &[u8]) -> Result<Conditions, Damage> {
    let (mut all, rest) = (Conditions::default(), &mut body);
    while let Ok(name) = rest.try_get_u8() {
        match name {
            FAILURE => {
                let uploads = Uploads::from_number(number(rest)?).ok_or(Damage::Number)?;
                let (since, reported) = (number(rest)?, number(rest)?);
                let after = (number(rest)? != 0).then_some(number(rest)? as i64);
                let (member, reason) = (text(rest)?, text(rest)?);
                all.failures.insert(uploads, Failing { member, since, reported, after, reason });
            }
            HELD_LEVEL => all.held_level = Some(HeldLevel { term: number(rest)?, reason: text(rest)? }),
            SYNCED => all.standby.synced = Some(number(rest)? as i64),
            CONTACT => {
                all.standby.contact =
                    Some(Contact { at: number(rest)? as i64, behind: number(rest)? as i64 });
            }
            FOREIGN => all.standby.is_foreign = true,
            HALTED => all.standby.is_halted = true,
            OUTDATED => all.standby.is_outdated = true,
            _ => return Err(Damage::Number),
        }
    }
    Ok(all)
}

fn number(rest: &mut &[u8]) -> Result<u64, Damage> {
    rest.try_get_u64_le().map_err(|_| Damage::Truncated)
}

fn text(rest: &mut &[u8]) -> Result<String, Damage> {
    let length = usize::try_from(number(rest)?).map_err(|_| Damage::Number)?;
    let bytes = rest.split_off(..length).ok_or(Damage::Truncated)?;
    str::from_utf8(bytes).map(str::to_owned).map_err(|_| Damage::Text)
}
