//! What the message path costs, and the benchmark that users run.

mod instructions;

mod long {
    mod benchmark;
}
