//! The `raftmq` program: reads the command line and starts the right part. Exit statuses: 0 done, 1 failed while
//! running, 2 wrong usage or configuration, 3 the answer of a check is no.

use raftmq::{
    cli::{self, Job, Lifetime, Refusal, Serve},
    dev, logging,
    node::{self, Node},
    startup,
};
use raftmq_plugins::passwords;
use raftmq_tools::{convert, ctl, health, verify};
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Sessions and subscriptions are very many small allocations: this allocator needs less memory and time for them than
/// the C library's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const STARTS_WITH_CRITICAL_MISTAKE: &str =
    "the node would start, but its access control has a critical mistake\n";

fn main() -> ExitCode {
    match cli::parse(std::env::args_os(), std::env::vars_os().collect()) {
        Err(refusal) => refusal.report(),
        Ok(Job::Print(text)) => cli::show(&text),
        Ok(Job::Manual(manual)) => report(manual.write()),
        Ok(Job::Develop(plan)) => report(dev::run(&plan)),
        Ok(Job::Health(question, demand)) => {
            report(naming_skipped_parts(health::run(&question, demand)))
        }
        Ok(Job::Control(plan)) => {
            report_status(naming_skipped_parts(ctl::run(*plan, cli::check_connector)))
        }
        Ok(Job::CheckBackup(check)) => report_status(check.run()),
        Ok(Job::Verify(plan)) => report(naming_skipped_parts(verify::run(*plan))),
        Ok(Job::Export(export)) => report(export.run()),
        Ok(Job::Recover(recover)) => report(recover.run()),
        Ok(Job::Convert(request)) => {
            let check =
                |loaded: &_| node::check_converted(loaded).map_err(|error| error.to_string());
            let outcome = convert::run(&request, check);
            let shown = cli::show(&outcome.output);
            outcome.failure.map_or(shown, |why| report(Err(why)))
        }
        Ok(Job::Passwd(change)) => report(passwords::change(&change)),
        Ok(Job::ClusterCa(request)) => match raftmq::cluster_ca::run(&request) {
            Ok(text) => cli::show(&text),
            Err(error) => report(Err(error)),
        },
        Ok(Job::Init(request)) => match raftmq::init::run(&request) {
            Ok(text) => cli::show(&text),
            Err(error) => report(Err(error)),
        },
        Ok(Job::Serve(serve)) => run(*serve).map_or_else(report_failed_run, |()| ExitCode::SUCCESS),
        Ok(Job::Check(loaded, if_critical)) => match node::check(&loaded) {
            Err(error) => Refusal::Start(error).report(),
            Ok(notes) => {
                if loaded.file.is_none() {
                    eprintln!("{}", cli::no_file_note());
                }
                // One write, or Docker can put the verdict into the middle of a note.
                let lines = String::from_iter(notes.iter().map(|note| format!("{note}\n")));
                eprint!("{lines}");
                if !notes.iter().any(|note| note.is_critical()) {
                    return cli::show("the configuration is good\n");
                }
                // By default the status says whether the node starts, because scripts make its start depend on that.
                let shown = cli::show(STARTS_WITH_CRITICAL_MISTAKE);
                if shown == ExitCode::SUCCESS {
                    if_critical
                } else {
                    shown
                }
            }
        },
    }
}

/// A command has no log, so this names the parts of its PEM files that it has not used.
fn naming_skipped_parts<T>(result: T) -> T {
    for part in raftmq_tls::skipped_parts() {
        eprintln!("raftmq: warning: {part}");
    }
    result
}

fn report<E: std::fmt::Display>(result: Result<(), E>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("raftmq: {error}");
            ExitCode::FAILURE
        }
    }
}

fn report_failed_run(error: Box<dyn std::error::Error>) -> ExitCode {
    match error.downcast::<node::StartError>() {
        Ok(error) if error.is_wrong_configuration() => Refusal::Start(*error).report(),
        Ok(error) => report(Err(error)),
        Err(error) => report(Err(error)),
    }
}

fn report_status(result: Result<(), ctl::Failure>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("raftmq: {failure}");
            ExitCode::from(failure.status())
        }
    }
}

fn run(serve: Serve) -> Result<(), Box<dyn std::error::Error>> {
    let config = &serve.loaded.config;
    node::suit_allocator_to_budget(config);
    logging::start(&config.log)?;
    if let Err(error) = raftmq_platform::descriptors::raise_limit() {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
    // For signals, reloads and the node's periodic work. Clients, Raft and HTTP have their own threads.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hang_up = signal(SignalKind::hangup())?;
        let node = Node::start(&serve.loaded).await?;
        let parent_gone: futures::future::BoxFuture<'_, ()> = match serve.lifetime {
            Lifetime::Own => Box::pin(std::future::pending()),
            Lifetime::Parent => Box::pin(dev::parent_gone()?),
        };
        let reloading = async {
            while hang_up.recv().await.is_some() {
                logging::reload(&serve.sources).await;
                node.reload().await;
            }
            std::future::pending::<()>().await;
        };
        let failure = tokio::select! {
            _ = terminate.recv() => None,
            _ = interrupt.recv() => None,
            () = parent_gone => None,
            () = reloading => None,
            reason = node.failed() => Some(reason),
            never = startup::narrate(&node, config, serve.lifetime) => match never {},
        };
        startup::announce_stop(config);
        let failure = match failure {
            None => tokio::select! {
                () = node.wait_until_spared(config.node.stop_wait) => None,
                _ = terminate.recv() => None,
                _ = interrupt.recv() => None,
                reason = node.failed() => Some(reason),
            },
            failure => failure,
        };
        if failure.is_none() {
            node.record_stop_request();
        }
        node.stop().await;
        failure.map_or(Ok(()), |reason| Err(reason.into()))
    })
}
