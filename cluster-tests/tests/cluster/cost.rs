//! What the message path costs, and the benchmark that users run.

mod benchmark;
mod instructions;
