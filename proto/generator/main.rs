//! Checks that the generated code in the repository is that of the `.proto` files.
//! `UPDATE_PROTO=1 cargo test -p setstone-generator` rewrites it. It uses protox, so no `protoc` is needed.
//!
//! The client's package has the messages and gRPC clients of the client API. The members' code has the servers of that
//! API, and all that only members use.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod shapes;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use tonic_prost_build::Builder;

/// Folder of the client's generated code, below the repository's root.
const CLIENT_CODE: &str = "crates/client/src/proto/generated";
/// Folder of the members' generated code, below the repository's root.
const MEMBER_CODE: &str = "crates/proto/src/generated";

/// What clients use.
const CLIENT: [&str; 7] = [
    "etcd/auth.proto",
    "etcd/auth_rpc.proto",
    "etcd/kv.proto",
    "etcd/rpc.proto",
    "etcd/v3lock.proto",
    "setstone/client.proto",
    "setstone/content.proto",
];

/// The packages of these files.
const CLIENT_PACKAGES: [&str; 6] =
    ["authpb", "etcdserverpb", "mvccpb", "v3lockpb", "setstone.v1", "setstone.content.v1"];

/// What only members and the command line use.
const SERVER: [&str; 15] = [
    "etcd/v3election.proto",
    "opentelemetry/traces.proto",
    "setstone/auth.proto",
    "setstone/changes.proto",
    "setstone/confirmations.proto",
    "setstone/departures.proto",
    "setstone/digests.proto",
    "setstone/disks.proto",
    "setstone/log.proto",
    "setstone/peer.proto",
    "setstone/repairs.proto",
    "setstone/sharing.proto",
    "setstone/standby.proto",
    "setstone/status.proto",
    "setstone/times.proto",
];

/// The client API, as reflection and the JSON gateway describe it.
const DESCRIBED: [&str; 9] = [
    "etcd/rpc.proto",
    "etcd/v3lock.proto",
    "etcd/v3election.proto",
    "etcd/auth_rpc.proto",
    "setstone/client.proto",
    "setstone/sharing.proto",
    "setstone/standby.proto",
    "setstone/status.proto",
    "setstone/times.proto",
];

#[test]
fn the_clients_code_is_that_of_the_proto_files() {
    check(CLIENT_CODE, |out| {
        let files = protox::compile(CLIENT, [sources()]).unwrap();
        generator().build_server(false).out_dir(out).compile_fds(files).unwrap();
    });
}

#[test]
fn the_members_code_is_that_of_the_proto_files() {
    check(MEMBER_CODE, |out| {
        write_member_messages(out);
        let files = protox::compile(CLIENT, [sources()]).unwrap();
        with_messages_of_client().build_client(false).out_dir(out).compile_fds(files).unwrap();

        let mut all = protox::Compiler::new([sources()]).unwrap();
        all.open_files(CLIENT.iter().chain(&SERVER)).unwrap();
        fs::write(out.join("shapes.rs"), shapes::code(&all.descriptor_pool()).unwrap()).unwrap();

        let mut described = protox::Compiler::new([sources()]).unwrap();
        described.include_imports(true).open_files(DESCRIBED).unwrap();
        fs::write(out.join("client_descriptors.bin"), described.encode_file_descriptor_set()).unwrap();
    });
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

fn sources() -> PathBuf {
    root().join("proto")
}

fn names(folder: &Path) -> BTreeSet<OsString> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect()
}

/// Compares `folder` with what `write` generates. With `UPDATE_PROTO`, replaces or deletes the files that differ.
fn check(folder: &str, write: impl FnOnce(&Path)) {
    let expected = tempfile::tempdir().unwrap();
    write(expected.path());
    let folder = root().join(folder);
    let read = |folder: &Path, name: &OsString| fs::read(folder.join(name)).ok();
    let mut stale = &names(&folder) | &names(expected.path());
    stale.retain(|name| read(&folder, name) != read(expected.path(), name));
    if std::env::var_os("UPDATE_PROTO").is_none() {
        return assert!(stale.is_empty(), "run `UPDATE_PROTO=1 cargo test -p setstone-generator`: {stale:?}");
    }
    for name in stale {
        match read(expected.path(), &name) {
            Some(content) => fs::write(folder.join(name), content).unwrap(),
            None => fs::remove_file(folder.join(name)).unwrap(),
        }
    }
}

/// Writes the messages, clients and servers that only members use, without those of the client API that they import.
fn write_member_messages(out: &Path) {
    let mut compiled = protox::compile(SERVER, [sources()]).unwrap();
    for file in &mut compiled.file {
        // The calls of the second kind are made and served by their paths.
        if CLIENT_PACKAGES.contains(&file.package())
            || matches!(
                file.package(),
                "setstone.sharing.v1" | "setstone.standby.v1" | "setstone.status.v1" | "setstone.times.v1"
            )
        {
            file.service.clear();
        }
    }
    let generator = with_messages_of_client().codec_path("crate::lists::CountingCodec");
    // These two would enlarge every request.
    let command = ".setstone.log.v1.RestoreCommand.command";
    let generator = generator.boxed(format!("{command}.portion")).boxed(format!("{command}.role"));
    generator.out_dir(out).compile_fds(compiled).unwrap();
}

fn generator() -> Builder {
    tonic_prost_build::configure().bytes(".").build_transport(false)
}

/// Returns a generator that refers to the messages of `setstone-client` instead of writing them again.
fn with_messages_of_client() -> Builder {
    CLIENT_PACKAGES.iter().fold(generator(), |generator, package| {
        let module = format!("::setstone_client::proto::{}", package.replace('.', "::"));
        generator.extern_path(format!(".{package}"), module)
    })
}
