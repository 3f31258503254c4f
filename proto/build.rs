//! Compiles the `.proto` files beside this one with protox, so that no `protoc` is needed.
//!
//! The package `setstone-client` has the messages and gRPC clients of the client API. Their code is checked in, so that
//! it needs no generator. This script writes the servers of that API, and all that only members use.

#![allow(clippy::disallowed_methods)] // A build script writes its output itself.

mod shapes;

use std::path::{Path, PathBuf};

use tonic_prost_build::Builder;

/// What clients use.
const CLIENT: [&str; 7] = [
    "proto/etcd/auth.proto",
    "proto/etcd/auth_rpc.proto",
    "proto/etcd/kv.proto",
    "proto/etcd/rpc.proto",
    "proto/etcd/v3lock.proto",
    "proto/setstone/client.proto",
    "proto/setstone/content.proto",
];

/// The packages of these files.
const CLIENT_PACKAGES: [&str; 6] =
    ["authpb", "etcdserverpb", "mvccpb", "v3lockpb", "setstone.v1", "setstone.content.v1"];

/// What only members and the command line use.
const SERVER: [&str; 14] = [
    "proto/etcd/v3election.proto",
    "proto/opentelemetry/traces.proto",
    "proto/setstone/auth.proto",
    "proto/setstone/changes.proto",
    "proto/setstone/confirmations.proto",
    "proto/setstone/departures.proto",
    "proto/setstone/digests.proto",
    "proto/setstone/disks.proto",
    "proto/setstone/log.proto",
    "proto/setstone/peer.proto",
    "proto/setstone/repairs.proto",
    "proto/setstone/sharing.proto",
    "proto/setstone/standby.proto",
    "proto/setstone/status.proto",
];

/// Frozen copies of what only members use, below `proto/released`.
const RELEASED: [&str; 3] = ["setstone/auth.proto", "setstone/log.proto", "setstone/peer.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for file in CLIENT.iter().chain(&SERVER).chain(&["proto/released"]) {
        println!("cargo:rerun-if-changed={file}");
    }
    write_descriptors()?;

    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let counting = with_messages_of_client().codec_path("crate::core::proto::lists::CountingCodec");
    write_for_members(counting, &SERVER, &["proto"], &out)?;
    write_for_members(
        with_messages_of_client(),
        &RELEASED,
        &["proto/released", "proto"],
        &out.join("released"),
    )?;

    let mut all = protox::Compiler::new(["proto"])?;
    all.open_files(CLIENT.iter().chain(&SERVER))?;
    std::fs::write(out.join("shapes.rs"), shapes::code(&all.descriptor_pool())?)?;

    let of_clients = protox::compile(CLIENT, ["proto"])?;
    with_messages_of_client().build_client(false).compile_fds(of_clients.clone())?;

    // `tests/client_package.rs` compares this with the code that is checked in.
    let expected = out.join("client");
    std::fs::create_dir_all(&expected)?;
    generator().build_server(false).out_dir(expected).compile_fds(of_clients)?;
    Ok(())
}

/// Writes the messages, clients and servers of `files`, without those of the client API that they import.
fn write_for_members(
    generator: Builder,
    files: &[&str],
    folders: &[&str],
    out: &Path,
) -> Result<(), Box<dyn std::error::Error>> {
    let mut compiled = protox::compile(files, folders)?;
    for file in &mut compiled.file {
        // The calls of the second kind are made and served by their paths.
        if CLIENT_PACKAGES.contains(&file.package())
            || matches!(file.package(), "setstone.sharing.v1" | "setstone.standby.v1" | "setstone.status.v1")
        {
            file.service.clear();
        }
    }
    std::fs::create_dir_all(out)?;
    // These two would enlarge every request.
    let command = ".setstone.log.v1.RestoreCommand.command";
    let generator = generator.boxed(format!("{command}.portion")).boxed(format!("{command}.role"));
    Ok(generator.out_dir(out).compile_fds(compiled)?)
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

/// Writes the descriptors of the client API, for reflection and the JSON gateway.
fn write_descriptors() -> Result<(), Box<dyn std::error::Error>> {
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).open_files([
        "etcd/rpc.proto",
        "etcd/v3lock.proto",
        "etcd/v3election.proto",
        "etcd/auth_rpc.proto",
        "setstone/client.proto",
        "setstone/sharing.proto",
        "setstone/standby.proto",
        "setstone/status.proto",
    ])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("client_descriptors.bin"), compiler.encode_file_descriptor_set())?;
    Ok(())
}
