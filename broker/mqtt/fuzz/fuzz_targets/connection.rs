//! Fuzzes a connection's state machine with a misbehaving client. The fuzzer makes each choice of the simulation.
#![no_main]
#![allow(
    dead_code,
    unused_imports,
    reason = "the tests that stand beside the rules are not here"
)]

// The simulation provides the checks.
#[path = "../../tests/simulation/connection.rs"]
mod connection;
#[path = "../../tests/simulation/decoder.rs"]
mod decoder;
#[path = "../../tests/simulation/dice.rs"]
mod dice;
#[path = "../../tests/simulation/engine.rs"]
mod engine;
#[path = "../../tests/simulation/replica.rs"]
mod replica;
#[path = "../../tests/simulation/runs.rs"]
mod runs;

libfuzzer_sys::fuzz_target!(
    |choices: &[u8]| connection::any_history(&mut dice::Dice::chosen(choices))
);
