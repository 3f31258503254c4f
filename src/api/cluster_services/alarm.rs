//! etcd's alarms: list, raise and clear them.

use bytes::Bytes;
use tonic::Code;

use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::{convert, texts};
use crate::identity::MemberIds;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Outcome, Request};
use crate::proto::etcdserverpb as pb;
use crate::raft::partial::Written;
use crate::raft::store::Origin;
use crate::transport::{Failure, grpc};
use pb::alarm_request::AlarmAction;

/// Lists, raises or clears alarms. As in etcd, GET ignores the request's member id, and every user may list
/// alarms, which `etcdctl endpoint health` does. Only `root` may change them.
pub(in crate::api) async fn alarm(
    api: &Context,
    caller: &Caller,
    request: pb::AlarmRequest,
) -> Result<Bytes, Failure> {
    let wanted = kind(request.alarm)?;
    let raised = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => {
            api.store.barrier().await.map_err(|error| texts::failure(&error))?;
            let mut alarms = api.store.alarms();
            permission::admit(api, Rule::User, caller).await?;
            alarms.retain(|alarm| wanted.is_none_or(|kind| alarm.kind == kind));
            return Ok(answer(api, alarms, None));
        }
        Ok(AlarmAction::Activate) => true,
        Ok(AlarmAction::Deactivate) => false,
        Err(_) => return Err(unknown("action", request.action)),
    };
    caller.account.describe(|subject| subject.is_change = true);
    permission::check_change(api, caller).await?;
    // NONE stands for no alarm, so there is nothing to raise or clear.
    let Some(kind) = wanted else { return Ok(answer(api, Vec::new(), None)) };
    let alarm = Alarm { kind, member: api.store.member_ids().node(request.member_id) };
    let command = AlarmCommand { alarm, cause: Cause::Held, raised };
    let request = Request::anonymous(Command::Cluster(ClusterCommand::Alarm(command)));
    caller.account.note_command(&request.command);
    let Written { reply, term, .. } =
        api.store.write(request, None).await.map_err(|error| texts::failure(&error))?;
    let Outcome::Alarms(alarms) = reply.outcome else { return Err(convert::unexpected()) };
    Ok(answer(api, alarms, Some((reply.revision, term))))
}

fn kind(number: i32) -> Result<Option<AlarmKind>, Failure> {
    match number {
        0 => Ok(None),
        number => u32::try_from(number)
            .ok()
            .and_then(AlarmKind::from_number)
            .map(Some)
            .ok_or_else(|| unknown("alarm", number)),
    }
}

fn unknown(what: &str, number: i32) -> Failure {
    Failure::new(Code::InvalidArgument, format!("etcdserver: unknown {what} {number}"))
}

/// Encodes the response. `applied` is the revision and term of the command that changed an alarm; `None` for
/// GET.
fn answer(api: &Context, alarms: Vec<Alarm>, applied: Option<(i64, u64)>) -> Bytes {
    let (position, ids) = (api.store.position(), api.store.member_ids());
    let (revision, term) = applied.unwrap_or((position.revision, 0));
    let alarms = alarms
        .into_iter()
        .map(|alarm| pb::AlarmMember { member_id: ids.member(alarm.member), alarm: alarm.kind as i32 })
        .collect();
    grpc::encode(&pb::AlarmResponse {
        header: Some(api.headers.at(Origin::from(&position), ids, revision, term)),
        alarms,
    })
}

/// Describes an alarm as etcd does in the errors of `Status`.
pub(in crate::api) fn describe(alarm: Alarm, ids: MemberIds) -> String {
    let name = alarm.kind.name();
    match ids.member(alarm.member) {
        0 => format!("alarm:{name}"),
        id => format!("memberID:{id} alarm:{name}"),
    }
}

/// Returns the `reason` that `/health` reports for an alarm.
pub(in crate::api) fn reason(alarm: Alarm) -> String {
    format!("ALARM {}", alarm.kind.name())
}
