//! What the message path costs, and the benchmark that users run.

mod instructions;
mod shared_commits;

mod long {
    mod benchmark;
}
