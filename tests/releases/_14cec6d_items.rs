//! The public items of 14cec6d that the lists of the older releases lack, by their paths there. Most are hidden.

#![allow(unused_imports)]

// A block for each module, because names repeat.
const _: () = {
    use ::setstone::{AdminService, Builder, ErrorKind};
};
const _: () = {
    use ::setstone::api::texts::{
        ALL, AUTH_FAILED, AUTH_NOT_ENABLED, AUTH_OLD_REVISION, BAD_TRANSFEREE, COMPACTED, CORRUPT,
        DUPLICATE_KEY, EMPTY_KEY, FUTURE_REVISION, INVALID_AUTH_MANAGEMENT, INVALID_AUTH_TOKEN,
        INVALID_COMPARE, INVALID_DOWNGRADE_TARGET, INVALID_SORT_OPTION, KEY_NOT_FOUND, LEADER_CHANGED,
        LEARNER_NOT_READY, LEARNER_NOT_SUPPORTED, LEASE_EXISTS, LEASE_NOT_FOUND, LEASE_PROVIDED,
        LEASE_TTL_TOO_LARGE, MEMBER_BAD_URLS, MEMBER_NOT_FOUND, MEMBER_NOT_LEARNER, NO_LEADER, NO_SPACE,
        NOT_ENOUGH_STARTED, NOT_LEADER, PEER_URL_EXISTS, PERMISSION_DENIED, PERMISSION_NOT_GIVEN,
        PERMISSION_NOT_GRANTED, REQUEST_TOO_LARGE, ROLE_EMPTY, ROLE_EXISTS, ROLE_NOT_FOUND, ROLE_NOT_GRANTED,
        ROOT_ROLE_MISSING, ROOT_USER_MISSING, STOPPED, TIMED_OUT, TOO_MANY_LEARNERS, TOO_MANY_OPERATIONS,
        TOO_MANY_REQUESTS, TRANSFER_TIMED_OUT, UNHEALTHY, UNKNOWN_METHOD, USER_EMPTY, USER_EXISTS,
        USER_NOT_FOUND, VALUE_PROVIDED, WRONG_DOWNGRADE_FORMAT,
    };
};
const _: () = {
    use ::setstone::client::{Change, Changes, Fence, Tx, View};
};
const _: () = {
    use ::setstone::client::content::{Change, Head, Item, Lease, Repeat};
};
const _: () = {
    use ::setstone::client::content::item::Item;
};
const _: () = {
    use ::setstone::error::ErrorKind;
};
const _: () = {
    use ::setstone::limits::{CLAIMS_REFUSALS, OWNER_PATIENCE};
};
const _: () = {
    use ::setstone::metrics::running::{STAGES, Stage};
};
const _: () = {
    use ::setstone::node::{AdminService, Builder};
};
const _: () = {
    use ::setstone::proto::authpb::{Permission, Role, User, UserAddOptions};
};
const _: () = {
    use ::setstone::proto::authpb::permission::Type;
};
const _: () = {
    use ::setstone::proto::client::{
        Event, EventsRequest, EventsResponse, FollowRequest, FollowResponse, ResizeRequest, ResizeResponse,
        RestoreRequest, RestoreResponse, VersionRequest, VersionResponse,
    };
};
const _: () = {
    use ::setstone::proto::client::content_client::ContentClient;
};
const _: () = {
    use ::setstone::proto::client::content_server::{Content, ContentServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::client::follow_request::Step;
};
const _: () = {
    use ::setstone::proto::client::members_client::MembersClient;
};
const _: () = {
    use ::setstone::proto::client::members_server::{Members, MembersServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthDisableRequest, AuthDisableResponse,
        AuthEnableRequest, AuthEnableResponse, AuthRoleAddRequest, AuthRoleAddResponse,
        AuthRoleDeleteRequest, AuthRoleDeleteResponse, AuthRoleGetRequest, AuthRoleGetResponse,
        AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse, AuthRoleListRequest,
        AuthRoleListResponse, AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse,
        AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest, AuthUserAddResponse,
        AuthUserChangePasswordRequest, AuthUserChangePasswordResponse, AuthUserDeleteRequest,
        AuthUserDeleteResponse, AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest,
        AuthUserGrantRoleResponse, AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
        AuthUserRevokeRoleResponse, AuthenticateRequest, AuthenticateResponse, CompactionRequest,
        CompactionResponse, Compare, DefragmentRequest, DefragmentResponse, DeleteRangeRequest,
        DeleteRangeResponse, DowngradeInfo, DowngradeRequest, DowngradeResponse, HashKvRequest,
        HashKvResponse, HashRequest, HashResponse, LeaseGrantRequest, LeaseGrantResponse,
        LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse,
        LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, Member, MemberAddRequest, MemberAddResponse, MemberListRequest,
        MemberListResponse, MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest,
        MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse, MoveLeaderRequest,
        MoveLeaderResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse,
        RequestOp, ResponseHeader, ResponseOp, SnapshotRequest, SnapshotResponse, StatusRequest,
        StatusResponse, TxnRequest, TxnResponse, WatchCancelRequest, WatchCreateRequest,
        WatchProgressRequest, WatchRequest, WatchResponse,
    };
};
const _: () = {
    use ::setstone::proto::etcdserverpb::alarm_request::AlarmAction;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::auth_client::AuthClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::auth_server::{Auth, AuthServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::cluster_client::ClusterClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::cluster_server::{Cluster, ClusterServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::downgrade_request::DowngradeAction;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::kv_client::KvClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::kv_server::{Kv, KvServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::lease_client::LeaseClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::lease_server::{Lease, LeaseServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::maintenance_client::MaintenanceClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
};
const _: () = {
    use ::setstone::proto::etcdserverpb::request_op::Request;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::response_op::Response;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::watch_client::WatchClient;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::watch_create_request::FilterType;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::watch_request::RequestUnion;
};
const _: () = {
    use ::setstone::proto::etcdserverpb::watch_server::{SERVICE_NAME, Watch, WatchServer};
};
const _: () = {
    use ::setstone::proto::log::{
        AddMember, Admit, AlarmCommand, Applied, AuthCommand, AuthNothing, AuthPermission, AuthRoleOfUser,
        AuthToken, AuthUser, Batch, Blank, ClusterCommand, Compact, Compare, DeleteRange, Event,
        ExpectMember, LeaseCheckpoint, LeaseCommand, LeaseExpire, LeaseGrant, LeaseRef, Mark, Marks, Member,
        Membership, Op, Open, OrdinalRange, Payload, Put, Range, Request, RestoreAbandon, RestoreBegin,
        RestoreCommand, RestoreEnd, RestorePiece, StoredMembership, Txn, Voters,
    };
};
const _: () = {
    use ::setstone::proto::log::auth_command::Command;
};
const _: () = {
    use ::setstone::proto::log::cluster_command::Command;
};
const _: () = {
    use ::setstone::proto::log::compare::Operand;
};
const _: () = {
    use ::setstone::proto::log::lease_command::Command;
};
const _: () = {
    use ::setstone::proto::log::op::Op;
};
const _: () = {
    use ::setstone::proto::log::payload::Payload;
};
const _: () = {
    use ::setstone::proto::log::request::Command;
};
const _: () = {
    use ::setstone::proto::log::restore_command::Command;
};
const _: () = {
    use ::setstone::proto::mvccpb::{Event, KeyValue};
};
const _: () = {
    use ::setstone::proto::mvccpb::event::EventType;
};
const _: () = {
    use ::setstone::proto::peer::{
        AddWish, AdmitRequest, AdmitResponse, Alarm, Alarms, AppendRequest, AppendResponse, Authenticated,
        Blank, ChangeRequest, ChangeResponse, Consensus, DeleteOutcome, DescribeRequest, DescribeResponse,
        Description, Entry, Envelope, ForwardRequest, ForwardResponse, ForwardedReply, ForwardedRequest,
        HashRequest, HashResponse, InstallSnapshotResponse, KeyValue, LeaseGranted, LeaseLifetime,
        LeaseQuestion, LocateRequest, LocateResponse, LogId, Outcome, PrepareRequest, PrepareResponse,
        Published, PutOutcome, RangeOutcome, ReachRequest, ReadIndexRequest, ReadIndexResponse, Refused,
        Reply, ReportRequest, ReportResponse, RetireRequest, RetireResponse, Seen, SnapshotChunk,
        SnapshotHead, SnapshotOffsetRequest, SnapshotOffsetResponse, StoreHash, TransferLeaderRequest,
        TransferLeaderResponse, TxnOutcome, UpdateWish, Vote, VoteRequest, VoteResponse, Whereabouts,
        WriteTimes,
    };
};
const _: () = {
    use ::setstone::proto::peer::admit_response::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::append_response::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::change_request::Wish;
};
const _: () = {
    use ::setstone::proto::peer::change_response::{Outcome, Refusal};
};
const _: () = {
    use ::setstone::proto::peer::description::Kind;
};
const _: () = {
    use ::setstone::proto::peer::hash_response::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::locate_response::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::membership_client::MembershipClient;
};
const _: () = {
    use ::setstone::proto::peer::membership_server::{Membership, MembershipServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::peer::outcome::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::prepare_response::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::raft_client::RaftClient;
};
const _: () = {
    use ::setstone::proto::peer::raft_server::{Raft, RaftServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::peer::reply::Outcome;
};
const _: () = {
    use ::setstone::proto::peer::reports_client::ReportsClient;
};
const _: () = {
    use ::setstone::proto::peer::reports_server::{Reports, ReportsServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::peer::retire_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::content::v1::{Change, Head, Item, Lease, Repeat};
};
const _: () = {
    use ::setstone::proto::setstone::content::v1::item::Item;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::{
        AddMember, Admit, AlarmCommand, Applied, AuthCommand, AuthNothing, AuthPermission, AuthRoleOfUser,
        AuthToken, AuthUser, Batch, Blank, ClusterCommand, Compact, Compare, DeleteRange, Event,
        ExpectMember, LeaseCheckpoint, LeaseCommand, LeaseExpire, LeaseGrant, LeaseRef, Mark, Marks, Member,
        Membership, Op, Open, OrdinalRange, Payload, Put, Range, Request, RestoreAbandon, RestoreBegin,
        RestoreCommand, RestoreEnd, RestorePiece, StoredMembership, Txn, Voters,
    };
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::auth_command::Command;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::cluster_command::Command;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::compare::Operand;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::lease_command::Command;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::op::Op;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::payload::Payload;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::request::Command;
};
const _: () = {
    use ::setstone::proto::setstone::log::v1::restore_command::Command;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::{
        AddWish, AdmitRequest, AdmitResponse, Alarm, Alarms, AppendRequest, AppendResponse, Authenticated,
        Blank, ChangeRequest, ChangeResponse, Consensus, DeleteOutcome, DescribeRequest, DescribeResponse,
        Description, Entry, Envelope, ForwardRequest, ForwardResponse, ForwardedReply, ForwardedRequest,
        HashRequest, HashResponse, InstallSnapshotResponse, KeyValue, LeaseGranted, LeaseLifetime,
        LeaseQuestion, LocateRequest, LocateResponse, LogId, Outcome, PrepareRequest, PrepareResponse,
        Published, PutOutcome, RangeOutcome, ReachRequest, ReadIndexRequest, ReadIndexResponse, Refused,
        Reply, ReportRequest, ReportResponse, RetireRequest, RetireResponse, Seen, SnapshotChunk,
        SnapshotHead, SnapshotOffsetRequest, SnapshotOffsetResponse, StoreHash, TransferLeaderRequest,
        TransferLeaderResponse, TxnOutcome, UpdateWish, Vote, VoteRequest, VoteResponse, Whereabouts,
        WriteTimes,
    };
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::admit_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::append_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::change_request::Wish;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::change_response::{Outcome, Refusal};
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::description::Kind;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::hash_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::locate_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::membership_client::MembershipClient;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::membership_server::{
        Membership, MembershipServer, SERVICE_NAME,
    };
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::outcome::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::prepare_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::raft_client::RaftClient;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::raft_server::{Raft, RaftServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::reply::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::reports_client::ReportsClient;
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::reports_server::{Reports, ReportsServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::setstone::peer::v1::retire_response::Outcome;
};
const _: () = {
    use ::setstone::proto::setstone::v1::{
        Event, EventsRequest, EventsResponse, FollowRequest, FollowResponse, ResizeRequest, ResizeResponse,
        RestoreRequest, RestoreResponse, VersionRequest, VersionResponse,
    };
};
const _: () = {
    use ::setstone::proto::setstone::v1::content_client::ContentClient;
};
const _: () = {
    use ::setstone::proto::setstone::v1::content_server::{Content, ContentServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::setstone::v1::follow_request::Step;
};
const _: () = {
    use ::setstone::proto::setstone::v1::members_client::MembersClient;
};
const _: () = {
    use ::setstone::proto::setstone::v1::members_server::{Members, MembersServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::traces::{
        AnyValue, ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
        InstrumentationScope, KeyValue, Resource, ResourceSpans, ScopeSpans, Span, SpanKind, Status,
        StatusCode,
    };
};
const _: () = {
    use ::setstone::proto::traces::any_value::Value;
};
const _: () = {
    use ::setstone::proto::traces::trace_service_client::TraceServiceClient;
};
const _: () = {
    use ::setstone::proto::traces::trace_service_server::{SERVICE_NAME, TraceService, TraceServiceServer};
};
const _: () = {
    use ::setstone::proto::v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
        ProclaimResponse, ResignRequest, ResignResponse,
    };
};
const _: () = {
    use ::setstone::proto::v3electionpb::election_client::ElectionClient;
};
const _: () = {
    use ::setstone::proto::v3electionpb::election_server::{Election, ElectionServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
};
const _: () = {
    use ::setstone::proto::v3lockpb::lock_client::LockClient;
};
const _: () = {
    use ::setstone::proto::v3lockpb::lock_server::{Lock, LockServer, SERVICE_NAME};
};
const _: () = {
    use ::setstone::storage::engine::Pairs;
};
