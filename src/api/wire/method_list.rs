//! The gRPC methods, and their counters.

use crate::metrics::{MethodMetrics, Metrics};

/// Generates [`Unary`], its table and its groups from one list.
macro_rules! unary_methods {
    ($($group:ident($methods:ident) { $($variant:ident = $service:literal $method:literal;)* })*) => {
        /// A unary method.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(in crate::api) enum Unary { $($($variant,)*)* }

        /// The methods by the function that dispatches them. Its match does not compile while one is missing.
        pub(in crate::api) enum Group { $($group($methods),)* }

        $(pub(in crate::api) enum $methods { $($variant,)* })*

        /// Service and name of each method, indexed by [`Unary`].
        pub(in crate::api) const UNARY: &[(&str, &str)] = &[$($(($service, $method),)*)*];

        impl Unary {
            pub(in crate::api) fn group(self) -> Group {
                match self {
                    $($(Self::$variant => Group::$group($methods::$variant),)*)*
                }
            }

            /// Returns the service and the name of the method.
            pub(in crate::api) fn names(self) -> (&'static str, &'static str) {
                match self {
                    $($(Self::$variant => ($service, $method),)*)*
                }
            }

            /// Returns the method with this gRPC path.
            pub(in crate::api) fn of_path(path: &str) -> Option<Self> {
                match path {
                    $($(concat!("/", $service, "/", $method) => Some(Self::$variant),)*)*
                    _ => None,
                }
            }
        }
    };
}

unary_methods! {
    Keys(KeysMethod) {
        Range = "etcdserverpb.KV" "Range";
        Put = "etcdserverpb.KV" "Put";
        DeleteRange = "etcdserverpb.KV" "DeleteRange";
        Txn = "etcdserverpb.KV" "Txn";
    }
    Other(OtherMethod) {
        Compact = "etcdserverpb.KV" "Compact";
        LeaseGrant = "etcdserverpb.Lease" "LeaseGrant";
        LeaseRevoke = "etcdserverpb.Lease" "LeaseRevoke";
        LeaseTimeToLive = "etcdserverpb.Lease" "LeaseTimeToLive";
        LeaseLeases = "etcdserverpb.Lease" "LeaseLeases";
        Lock = "v3lockpb.Lock" "Lock";
        Unlock = "v3lockpb.Lock" "Unlock";
        Campaign = "v3electionpb.Election" "Campaign";
        Proclaim = "v3electionpb.Election" "Proclaim";
        Leader = "v3electionpb.Election" "Leader";
        Resign = "v3electionpb.Election" "Resign";
        MemberAdd = "etcdserverpb.Cluster" "MemberAdd";
        MemberRemove = "etcdserverpb.Cluster" "MemberRemove";
        MemberUpdate = "etcdserverpb.Cluster" "MemberUpdate";
        MemberList = "etcdserverpb.Cluster" "MemberList";
        MemberPromote = "etcdserverpb.Cluster" "MemberPromote";
        Status = "etcdserverpb.Maintenance" "Status";
        HashKv = "etcdserverpb.Maintenance" "HashKV";
        MoveLeader = "etcdserverpb.Maintenance" "MoveLeader";
        Alarm = "etcdserverpb.Maintenance" "Alarm";
        Defragment = "etcdserverpb.Maintenance" "Defragment";
        Hash = "etcdserverpb.Maintenance" "Hash";
        Downgrade = "etcdserverpb.Maintenance" "Downgrade";
        Resize = "setstone.v1.Members" "Resize";
        Events = "setstone.v1.Members" "Events";
        Version = "setstone.v1.Members" "Version";
        Follow = "setstone.v1.Content" "Follow";
        Times = "setstone.times.v1.Times" "List";
    }
    Status(StatusMethod) {
        Member = "setstone.status.v1.Status" "Member";
        Standby = "setstone.status.v1.Status" "Standby";
        Role = "setstone.standby.v1.Standby" "Role";
        Apply = "setstone.standby.v1.Standby" "Apply";
    }
    Sharing(SharingMethod) {
        Usage = "setstone.sharing.v1.Sharing" "Usage";
        Load = "setstone.sharing.v1.Sharing" "Load";
        SetLimit = "setstone.sharing.v1.Sharing" "SetLimit";
        RemoveLimit = "setstone.sharing.v1.Sharing" "RemoveLimit";
        ListLimits = "setstone.sharing.v1.Sharing" "ListLimits";
    }
    Auth(AuthMethod) {
        AuthEnable = "etcdserverpb.Auth" "AuthEnable";
        AuthDisable = "etcdserverpb.Auth" "AuthDisable";
        AuthStatus = "etcdserverpb.Auth" "AuthStatus";
        Authenticate = "etcdserverpb.Auth" "Authenticate";
        UserAdd = "etcdserverpb.Auth" "UserAdd";
        UserGet = "etcdserverpb.Auth" "UserGet";
        UserList = "etcdserverpb.Auth" "UserList";
        UserDelete = "etcdserverpb.Auth" "UserDelete";
        UserChangePassword = "etcdserverpb.Auth" "UserChangePassword";
        UserGrantRole = "etcdserverpb.Auth" "UserGrantRole";
        UserRevokeRole = "etcdserverpb.Auth" "UserRevokeRole";
        RoleAdd = "etcdserverpb.Auth" "RoleAdd";
        RoleGet = "etcdserverpb.Auth" "RoleGet";
        RoleList = "etcdserverpb.Auth" "RoleList";
        RoleDelete = "etcdserverpb.Auth" "RoleDelete";
        RoleGrantPermission = "etcdserverpb.Auth" "RoleGrantPermission";
        RoleRevokePermission = "etcdserverpb.Auth" "RoleRevokePermission";
    }
}

/// A streaming method of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Streaming {
    Watch,
    KeepAlive,
    RangeStream,
    Observe,
    Snapshot,
    Restore,
    Feed,
}

impl Streaming {
    /// Returns the method with this gRPC path.
    pub(in crate::api) fn of_path(path: &str) -> Option<Self> {
        Some(match path {
            "/etcdserverpb.Watch/Watch" => Self::Watch,
            "/etcdserverpb.Lease/LeaseKeepAlive" => Self::KeepAlive,
            "/etcdserverpb.KV/RangeStream" => Self::RangeStream,
            "/v3electionpb.Election/Observe" => Self::Observe,
            "/etcdserverpb.Maintenance/Snapshot" => Self::Snapshot,
            "/setstone.v1.Content/Restore" => Self::Restore,
            "/setstone.standby.v1.Standby/Feed" => Self::Feed,
            _ => return None,
        })
    }
}

/// Returns whether `service` has unary methods.
pub(in crate::api) fn has_unary(service: &str) -> bool {
    UNARY.iter().any(|(known, _)| *known == service)
}

/// Counters of every method that is served here.
pub(in crate::api) struct MethodCounters {
    unary: Vec<MethodMetrics>,
    pub(in crate::api) watch: MethodMetrics,
    pub(in crate::api) keep_alive: MethodMetrics,
    pub(in crate::api) range_stream: MethodMetrics,
    pub(in crate::api) observe: MethodMetrics,
    pub(in crate::api) snapshot: MethodMetrics,
    pub(in crate::api) restore: MethodMetrics,
    pub(in crate::api) feed: MethodMetrics,
}

impl MethodCounters {
    pub(in crate::api) fn new(metrics: &Metrics) -> Self {
        Self {
            unary: UNARY.iter().map(|(service, method)| metrics.method(service, method, "unary")).collect(),
            watch: metrics.method("etcdserverpb.Watch", "Watch", "bidi_stream"),
            keep_alive: metrics.method("etcdserverpb.Lease", "LeaseKeepAlive", "bidi_stream"),
            range_stream: metrics.method("etcdserverpb.KV", "RangeStream", "server_stream"),
            observe: metrics.method("v3electionpb.Election", "Observe", "server_stream"),
            snapshot: metrics.method("etcdserverpb.Maintenance", "Snapshot", "server_stream"),
            restore: metrics.method("setstone.v1.Content", "Restore", "client_stream"),
            feed: metrics.method("setstone.standby.v1.Standby", "Feed", "server_stream"),
        }
    }

    /// Returns the counters of a unary method.
    pub(in crate::api) fn of(&self, method: Unary) -> Option<&MethodMetrics> {
        self.unary.get(method as usize)
    }
}
