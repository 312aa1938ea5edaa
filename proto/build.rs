//! Compiles every `.proto` file below `raftmq/v1` with a pure-Rust compiler: no `protoc` needed.
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=raftmq");
    let mut files: Vec<PathBuf> = std::fs::read_dir("raftmq/v1")?
        .map(|entry| entry.map(|e| e.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|ext| ext == "proto"));
    files.sort();
    let descriptors = protox::compile(&files, ["."])?;
    tonic_prost_build::configure()
        .bytes(".")
        .skip_debug([".raftmq.v1.ConnectorSecret"])
        .compile_fds(descriptors)?;
    Ok(())
}
