//! Every public item of `setstone-client` of 14cec6d, by its path there, except those of `internal`, which is no API.

#![allow(unused_imports)]

// A block for each module, because names repeat.
const _: () = {
    use ::setstone_client::{Error, ErrorKind};
};
const _: () = {
    use ::setstone_client::client::{
        Access, Alarm, AlarmKind, Answer, AuthStatus, Call, Change, Changes, Client, ClientTls, ClusterId,
        Compact, Compare, CompareResult, Connection, Connector, Consistency, Credentials, DeleteRange,
        Deleted, Dial, Endpoint, EndpointError, EventInfo, EventKind, Fence, Following, Format, FormatError,
        Header, Json, KeepAlives, KeptLease, KeyPair, KeyValue, Keyspace, Kv, Leaders, Leadership,
        LeaseGranted, LeaseLife, Level, Lock, MemberChange, MemberInfo, Members, NodeId, Operand, Options,
        Outcome, Page, Pages, Permission, Put, Range, RangeResult, Refusal, Remote, Short, Snapshot,
        SortOrder, SortTarget, Status, StoreHash, TlsError, Tx, Txn, TxnOp, TxnResult, Typed, Version, View,
        Watch, WatchEvent, Watched, Watcher, prefix_end,
    };
};
const _: () = {
    use ::setstone_client::client::content::{Change, Head, Item, Lease, Repeat};
};
const _: () = {
    use ::setstone_client::client::content::item::Item;
};
const _: () = {
    use ::setstone_client::client::txn::{
        Number, Transaction, Value, always, created, delete, exists, get, lease, missing, modified, put,
        value, version, when,
    };
};
const _: () = {
    use ::setstone_client::env::{
        Clock, Env, File, Files, Listener, Lookup, Names, Network, Owner, Random, Stream, Tasks, Work,
    };
};
const _: () = {
    use ::setstone_client::env::clock::{Clock, SystemClock};
};
const _: () = {
    use ::setstone_client::env::files::{About, File, Files, Kind, Lock, Open, Space, read_small};
};
const _: () = {
    use ::setstone_client::env::names::{Lookup, Names};
};
const _: () = {
    use ::setstone_client::env::network::{Listener, Network, Stream};
};
const _: () = {
    use ::setstone_client::env::owner::{ListedPod, Owner, Seen, Traces};
};
const _: () = {
    use ::setstone_client::env::random::{Random, SystemRandom};
};
const _: () = {
    use ::setstone_client::env::tasks::{Tasks, Work};
};
const _: () = {
    use ::setstone_client::env::unix_sockets::connect;
};
const _: () = {
    use ::setstone_client::error::{Error, ErrorKind};
};
const _: () = {
    use ::setstone_client::identity::{ClusterId, FIRST_ADDED, Level, NodeId, Ordinal};
};
const _: () = {
    use ::setstone_client::limits::{
        CALLER_ANSWER_BYTES, CALLER_ATTEMPT_MIN, CALLER_BLAME, CALLER_CONNECT_TIMEOUT,
        CALLER_CONNECTION_WINDOW, CALLER_ENDPOINTS, CALLER_LONG_TIMEOUT, CALLER_METRICS_BYTES,
        CALLER_RETRY_MAX, CALLER_RETRY_MIN, CALLER_STREAM_WINDOW, CALLER_TIMEOUT, CHANNEL_PING_INTERVAL,
        CHANNEL_PING_TIMEOUT, CLIENT_CONNECT_TIMEOUT, HTTP2_CONNECTION_WINDOW, HTTP2_STREAM_WINDOW, PEERS,
        RANGE_PART_FIRST_PAIRS, RANGE_PART_PAIRS, REQUEST_BYTES, REQUEST_TIMEOUT, SNAPSHOT_CLIENT_TIMEOUT,
        TLS_FILE_BYTES, TXN_OPERATIONS,
    };
};
const _: () = {
    use ::setstone_client::mvcc::{EventKind, KeyValue, KvHash, next_part_pairs};
};
const _: () = {
    use ::setstone_client::mvcc::alarm::{Alarm, AlarmKind};
};
const _: () = {
    use ::setstone_client::mvcc::auth::{Access, Permission};
};
const _: () = {
    use ::setstone_client::mvcc::check::{Invalid, delete_range, key, overlaps, put, range, txn, txn_budget};
};
const _: () = {
    use ::setstone_client::mvcc::command::{
        Compact, Compare, CompareResult, DeleteRange, Deleted, Lifetime, Operand, Outcome, Put, Range,
        RangeResult, Refusal, SortOrder, SortTarget, Txn, TxnOp, TxnResult,
    };
};
const _: () = {
    use ::setstone_client::mvcc::queue::{
        Joined, Place, Standing, all, first, holder, is_created_at, leave, rewrite,
    };
};
const _: () = {
    use ::setstone_client::proto::authpb::{Permission, Role, User, UserAddOptions};
};
const _: () = {
    use ::setstone_client::proto::authpb::permission::Type;
};
const _: () = {
    use ::setstone_client::proto::client::{
        Event, EventsRequest, EventsResponse, FollowRequest, FollowResponse, ResizeRequest, ResizeResponse,
        RestoreRequest, RestoreResponse, VersionRequest, VersionResponse,
    };
};
const _: () = {
    use ::setstone_client::proto::client::content_client::ContentClient;
};
const _: () = {
    use ::setstone_client::proto::client::follow_request::Step;
};
const _: () = {
    use ::setstone_client::proto::client::members_client::MembersClient;
};
const _: () = {
    use ::setstone_client::proto::content::{Change, Head, Item, Lease, Repeat};
};
const _: () = {
    use ::setstone_client::proto::content::item::Item;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::{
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
    use ::setstone_client::proto::etcdserverpb::alarm_request::AlarmAction;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::auth_client::AuthClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::cluster_client::ClusterClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::downgrade_request::DowngradeAction;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::kv_client::KvClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::lease_client::LeaseClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::maintenance_client::MaintenanceClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::request_op::Request;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::response_op::Response;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::watch_client::WatchClient;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::watch_create_request::FilterType;
};
const _: () = {
    use ::setstone_client::proto::etcdserverpb::watch_request::RequestUnion;
};
const _: () = {
    use ::setstone_client::proto::mvccpb::{Event, KeyValue};
};
const _: () = {
    use ::setstone_client::proto::mvccpb::event::EventType;
};
const _: () = {
    use ::setstone_client::proto::setstone::content::v1::{Change, Head, Item, Lease, Repeat};
};
const _: () = {
    use ::setstone_client::proto::setstone::content::v1::item::Item;
};
const _: () = {
    use ::setstone_client::proto::setstone::v1::{
        Event, EventsRequest, EventsResponse, FollowRequest, FollowResponse, ResizeRequest, ResizeResponse,
        RestoreRequest, RestoreResponse, VersionRequest, VersionResponse,
    };
};
const _: () = {
    use ::setstone_client::proto::setstone::v1::content_client::ContentClient;
};
const _: () = {
    use ::setstone_client::proto::setstone::v1::follow_request::Step;
};
const _: () = {
    use ::setstone_client::proto::setstone::v1::members_client::MembersClient;
};
const _: () = {
    use ::setstone_client::proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
};
const _: () = {
    use ::setstone_client::proto::v3lockpb::lock_client::LockClient;
};
