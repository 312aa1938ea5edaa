//! What the message path costs, and the benchmark that users run.

#[cfg(target_os = "linux")]
mod idle;
mod instructions;
mod shared_commits;

mod long {
    mod benchmark;
}
