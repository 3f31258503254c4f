//! Tests that call whole members over the network. They share one program, because each program links the
//! whole library.

#[path = "members/auth.rs"]
mod auth;
#[path = "members/kube_shapes.rs"]
mod kube_shapes;
#[path = "members/leases.rs"]
mod leases;
#[path = "members/locks.rs"]
mod locks;
#[path = "members/restore.rs"]
mod restore;
mod support;
#[path = "members/tls.rs"]
mod tls;
