//! Starts the components of a node, each with its own options from the configuration, and stops them in order. This file only
//! connects the components.

mod allocator;
mod options;
mod servers;
mod signals;

use std::io;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use causeway_cli::config::{self, Config, ConfigProblem, ConfigSources, ConfigWatch, LogStyle};
use causeway_http::HttpOptions;
use causeway_net::listen::{ExpressThread, Workers};
use causeway_net::security::guard::PeerGuard;
use causeway_net::security::secrets;
use causeway_node::{NodeHandle, NodeOptions, Observer, ObserverPair, RunningNode};
use causeway_observability::findings::{self, SymptomSources};
use causeway_observability::metrics::clock::ClockWorker;
use causeway_observability::metrics::{self, NodeMetrics};
use causeway_observability::telemetry::{LogFormat, LogQueue, Telemetry, TelemetryError};
use causeway_redis::RedisMetrics;
use causeway_replication::SenderOptions;
use causeway_status::{Inspector, Recorder};
use causeway_storage::{DiskOptions, DiskStorage, OpenError, StoreIdentity};
use causeway_util::background::{self, Worker};
use futures_util::future::join_all;
use prometheus::Registry;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span, error, info, info_span, warn};

use self::options::{node_options, sender_options, status_options};
use self::servers::{ListenerTask, ServerComponents, bind, http_options, serve};
use self::signals::Signals;

/// The source revision, if `deploy/binary` built this binary.
const REVISION: Option<&str> = option_env!("CAUSEWAY_REVISION");

/// The timeouts of a shutdown: for the requests in flight, for the last commit, and for the export of the last spans. So a shutdown
/// takes at most five seconds, once the node has resigned from its consensus group. If nobody reads standard error, the wait for
/// the last log lines adds a second.
const REQUESTS_GRACE: Duration = Duration::from_secs(3);
const NODE_GRACE: Duration = Duration::from_secs(1);
const SPANS_GRACE: Duration = Duration::from_millis(750);

/// The exit code after a change of the configuration: `EX_TEMPFAIL`. It is not 0, because the node wants to be restarted, and many
/// supervisors restart only a process that has failed.
const RESTART_CODE: u8 = 75;

#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("can't listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("{what}: {source}")]
    System { what: &'static str, source: io::Error },
    #[error("can't get random bytes: {0}")]
    Random(#[from] getrandom::Error),
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
}

fn system(what: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::System { what, source }
}

fn main() -> ExitCode {
    allocator::tune();
    let line = causeway_cli::parse(REVISION);
    if let Some(command) = &line.command {
        return causeway_cli::run(command);
    }
    let log = match LogQueue::start(io::stderr()) {
        Ok(log) => log,
        Err(error) => {
            eprintln!("causeway: can't start the thread for the log: {error}");
            return ExitCode::FAILURE;
        }
    };
    log.clone().log_panics();
    let sources = ConfigSources::of_process(line.node);
    let changes = ConfigWatch::new(sources.clone());
    let code = match config::load(&sources) {
        Ok(config) => run(config, changes, &log),
        Err(problems) => {
            log.push(format!("causeway: {problems}\n"));
            if problems.0.iter().any(|problem| matches!(problem, ConfigProblem::Missing { .. })) {
                log.push(
                    "To try a node on this machine: causeway 0 8000 8000. All commands: causeway --help. All settings: causeway settings\n"
                );
            }
            ExitCode::from(2)
        }
    };
    log.wait_for_last_lines();
    code
}

fn run(config: Config, changes: ConfigWatch, log: &Arc<LogQueue>) -> ExitCode {
    let (runtime, telemetry) = match start_telemetry(&config, log.clone()) {
        Ok(started) => started,
        Err(error) => {
            log.push(format!("causeway: {error}\n"));
            return ExitCode::FAILURE;
        }
    };
    let registry = Registry::new();
    log.register(&registry);
    telemetry.register(&registry);
    if let Err(error) = secrets::keep_out_of_core_dumps() {
        warn!(%error, "a core dump of this process may have secrets in it");
    }
    if let Err(error) = allocator::keep_purging() {
        warn!(%error, "can't start the thread that returns freed memory to the system: this node may exceed its memory");
    }
    config.warnings.iter().for_each(|warning| warn!("{warning}"));
    let outcome = runtime.block_on(start_and_stop(Arc::new(config), changes, telemetry, log, registry));
    // Nobody needs the remaining tasks any more, and they must not delay the exit.
    runtime.shutdown_background();
    outcome.unwrap_or_else(|error| {
        error!(%error, "this node did not start");
        ExitCode::FAILURE
    })
}

/// Starts the runtime and the telemetry. Nothing can be logged before this call.
fn start_telemetry(config: &Config, log: Arc<LogQueue>) -> Result<(Runtime, Telemetry), StartError> {
    let runtime = Runtime::new().map_err(system("can't start the runtime"))?;
    let inside = runtime.enter();
    let format = match config.telemetry.log_style {
        LogStyle::Short => LogFormat::Short,
        LogStyle::Pretty => LogFormat::Pretty,
        LogStyle::Json => LogFormat::Json,
    };
    let telemetry = Telemetry::init(config.node, &config.cluster, &config.telemetry.log, format, log)?;
    drop(inside);
    Ok((runtime, telemetry))
}

/// Runs a node until a signal stops it.
async fn start_and_stop(
    config: Arc<Config>,
    changes: ConfigWatch,
    telemetry: Telemetry,
    log: &LogQueue,
    registry: Registry,
) -> Result<ExitCode, StartError> {
    let mut signals = Signals::new().map_err(system("can't wait for signals"))?;
    let options = node_options(&config)?;
    let metrics = Arc::new(NodeMetrics::register(&registry, options.clone(), REVISION));
    let recorder = Recorder::new(status_options(&config));
    let observer = observe_with(recorder.clone(), &telemetry, metrics.clone());
    let start = info_span!("start");
    let opening = open_node(config.clone(), options, observer.clone(), start.clone());
    let mut running = tokio::select! {
        running = opening => running.unwrap_or_else(|error| resume_unwind(error.into_panic()))?,
        name = signals.next() => {
            // Opening the data directory may take long, so a signal may interrupt it. Acknowledged writes are safe, and the next
            // start opens the directory again.
            info!("{name}: stopped before the data was open");
            return Ok(ExitCode::SUCCESS);
        }
    };
    telemetry.attach(running.handle.clone());
    let inspector = &Inspector::new(running.handle.clone(), recorder);
    metrics.attach(&registry, inspector.clone());
    ClockWorker::new(metrics).spawn();
    causeway_node::spawn_workers(&running.handle, observer.clone());
    let listeners = bind(&config).await?;
    let files = secrets::FileGauges::register(&registry);
    let keys = secrets::start(config.secrets.clone(), &config.cluster, &files);
    let tls = secrets::start_tls(config.tls.0.clone(), config.tls.1.clone(), &files);
    let roles = running.handle.roles().report().takes_part().then(start_role_thread).transpose()?;
    let options = SenderOptions { keys: keys.clone(), tls: tls.clone(), ..sender_options(&config, roles.as_ref()) };
    let (stop, _) = watch::channel(false);
    // The runtime has one thread for each processor, unless `TOKIO_WORKER_THREADS` gives another number.
    let workers = Workers::start("serve", Handle::current().metrics().num_workers(), causeway_node::deliver_replies);
    let workers = Arc::new(workers.map_err(system("can't start the server threads"))?);
    metrics::process::register(&registry, workers.runtimes().chain([Handle::current()]).collect());
    let guard = PeerGuard::new(keys, getrandom::u64()?, &registry);
    let api = HttpOptions {
        sampler: telemetry.sampler(),
        tls: tls.clients().is_some(),
        stopping: Some(stop.subscribe()),
        metrics: causeway_http::HttpMetrics::register(&registry),
        clients: secrets::start_tokens(config.tokens.clone(), &files),
        ..http_options(&config)
    };
    let redis = config.redis_listen.map(|_| Arc::new(RedisMetrics::register(&registry, api.metrics.shared().clone())));
    let components =
        ServerComponents { inspector, registry: &registry, api, redis, guard, tls, stop: &stop, workers: &workers };
    spawn_check_for_findings(&components, files, &telemetry, log);
    let servers = serve(&config, listeners, components, roles.as_ref());
    let urls = running.handle.members().addresses.clone();
    // The tasks that send requests to peers start after the servers. If they asked the peers who the primary is while this node
    // could not yet respond to the peers, the node would conclude that it is partitioned. The tasks stop when this function drops
    // `_senders`, or when the node stops.
    let _senders = causeway_replication::spawn(&urls, &mut running, inspector, observer, options);
    start.in_scope(|| banner(&config));
    tokio::spawn(name_the_console(config.clone(), running.handle.clone()));
    drop(start);
    Ok(run_until_signal(signals, changes.run(config.stops_on_change), running, servers, stop, telemetry).await)
}

fn observe_with(recorder: Arc<Recorder>, telemetry: &Telemetry, metrics: Arc<NodeMetrics>) -> Arc<dyn Observer> {
    Arc::new(ObserverPair(recorder, Arc::new(ObserverPair(telemetry.observer(), metrics))))
}

fn spawn_check_for_findings(
    components: &ServerComponents,
    files: secrets::FileGauges,
    telemetry: &Telemetry,
    log: &LogQueue,
) {
    let sources = SymptomSources {
        files,
        peer_refusals: components.guard.refusals(),
        lost_log_lines: log.lost_lines(),
        lost_spans: telemetry.lost_spans(),
    };
    findings::spawn_workers(components.inspector, sources);
}

/// Starts the thread for the consensus group and for role reports, in which nodes tell each other their state and their primary. If
/// these messages queued behind client requests, a busy node would seem partitioned.
fn start_role_thread() -> Result<ExpressThread, StartError> {
    let workers = Workers::start("roles", 1, || async {}).map_err(system("can't start the thread for role reports"))?;
    Ok(ExpressThread { mark: causeway_replication::ROLE_MARK, workers: workers.into() })
}

/// Waits for a signal, a change of the configuration file (`reconfigured`) or the failure of a background task, then stops the
/// node. The exit code is 0 only after a signal, and only if all work in progress was finished.
async fn run_until_signal(
    mut signals: Signals,
    reconfigured: impl Future<Output = ()>,
    mut running: RunningNode,
    servers: Vec<ListenerTask>,
    stop: watch::Sender<bool>,
    telemetry: Telemetry,
) -> ExitCode {
    let name = tokio::select! {
        biased;
        name = signals.next() => name,
        () = reconfigured => {
            info!("the configuration file has changed: stopping, to start with it (CAUSEWAY_STOP_ON_CHANGE)");
            finish(running, servers, stop, telemetry).await;
            return RESTART_CODE.into();
        }
        _ = &mut running.ended => {
            error!("the node's main thread has ended because of a bug; the process exits");
            return ExitCode::FAILURE;
        }
        failure = background::failure("") => {
            error!("{failure}: this is a bug; the node stops, so that a restart can recover");
            finish(running, servers, stop, telemetry).await;
            return ExitCode::FAILURE;
        }
    };
    info!("{name}: stopping; a second signal aborts immediately");
    tokio::select! {
        finished = finish(running, servers, stop, telemetry) => if finished { ExitCode::SUCCESS } else { ExitCode::FAILURE },
        name = signals.next() => {
            warn!("{name}: aborted before all work in progress had finished");
            ExitCode::FAILURE
        }
    }
}

/// Starts the node on a blocking thread, within `span`.
fn open_node(
    config: Arc<Config>,
    options: NodeOptions,
    observer: Arc<dyn Observer>,
    span: Span,
) -> JoinHandle<Result<RunningNode, StartError>> {
    spawn_blocking(move || span.in_scope(|| start_node(&config, options, observer)))
}

fn start_node(config: &Config, options: NodeOptions, observer: Arc<dyn Observer>) -> Result<RunningNode, StartError> {
    info!(data_dir = %absolute(&config.data_dir).display(), "opening the data");
    let identity = StoreIdentity { cluster: config.cluster.clone(), node: config.node };
    let cache_bytes = config.disk.cache_bytes - options.replica.dot_cache_bytes;
    let disk = DiskOptions::with_caches(cache_bytes).with_log_limit(config.disk.max_log_bytes);
    let disk = disk.with_write_buffer(config.memory.write_buffer_bytes());
    let disk = DiskOptions { compresses_tables: config.disk.compresses_tables, ..disk };
    let (storage, recovered) = DiskStorage::open_with(&config.data_dir, &identity, disk)?;
    let slots = config.sharding.as_ref().map(|sharding| &sharding.own.slots);
    storage.claim_slots(slots, recovered.checkpoint.totals.keys > 0)?;
    // A failure here is only a warning, because a node must be able to start on a full disk. The next start tries again.
    if let Err(error) = storage.store_sessions(config.kinds.sessions) {
        warn!(%error, "can't store the list of session databases");
    }
    if config.disk.slow_reads {
        storage.read_speed().assume_slow();
    }
    let running = causeway_node::start(options, Arc::new(storage), recovered, observer);
    let running = running.map_err(system("can't start the node's threads"))?;
    let address = |(host, port)| causeway_node::ClientAddress { host, port };
    if let Some(redis) = config.redis_advertise.clone() {
        running.handle.roles().advertise(address(redis), config.sentinel_advertise.clone().map(address));
    }
    if config.redis_listen.is_none() {
        running.handle.roles().set_http_only();
    }
    let ordering = match config.ordered {
        Some(settings) => running.handle.enable_ordering(
            settings,
            config.has_ordered_setting,
            config.own_url.clone(),
            getrandom::u64()?,
        ),
        None => running.handle.disable_ordering(config.has_ordered_setting),
    };
    ordering.map_err(system("can't use the journal of the ordered databases"))?;
    Ok(running)
}

/// Returns the absolute form of the path, or the path itself if that fails.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Logs the URLs of the console and the traces. First waits up to 10 s for the peers and a primary, so that this is the last log
/// line of the startup.
async fn name_the_console(config: Arc<Config>, node: NodeHandle) {
    const CHECK_INTERVAL: Duration = Duration::from_millis(250);
    const MAX_CHECKS: usize = 40;
    let Some(url) = &config.console_url else { return };
    for _ in 0..MAX_CHECKS {
        let role = node.roles().report();
        if node.view().links.iter().all(|link| link.has_answered) && (role.primary.is_some() || !role.takes_part()) {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    // If the URL of a trace has Jaeger's form, the text before `/trace/` is the URL of Jaeger's start page.
    match config.telemetry.traces_url.as_ref().and_then(|traces| traces.strip_suffix("/trace/{trace_id}")) {
        Some(traces) => info!("the console is at {url} and the traces are at {traces}"),
        None => info!("the console is at {url}"),
    }
}

fn banner(config: &Config) {
    let peers: Vec<&str> = config.peers.iter().map(|peer| peer.url.as_str()).collect();
    info!(
        version = env!("CARGO_PKG_VERSION"),
        revision = REVISION,
        node = config.node.0,
        cluster = config.cluster,
        listen = %config.listen,
        redis_listen = config.redis_listen.map(tracing::field::display),
        sentinel_listen = config.sentinel_listen.map(tracing::field::display),
        shards = config.sharding.as_ref().map(|sharding| tracing::field::display(&sharding.map)),
        peer_listen = %config.peer_listen,
        peers = peers.join(","),
        memory_bytes = config.memory.0,
        purge_delay_ms = allocator::purge_delay_ms(),
        data_dir = %absolute(&config.data_dir).display(),
        "causeway runs",
    );
}

/// Stops the node, then exports the last spans, including that of the stop. Returns whether everything except the
/// export was finished in time: an unreachable collector is no failure of the node.
async fn finish(
    running: RunningNode,
    servers: Vec<ListenerTask>,
    stop: watch::Sender<bool>,
    telemetry: Telemetry,
) -> bool {
    let finished = stop_node(running, servers, stop).instrument(info_span!("stop")).await;
    if !telemetry.shutdown(SPANS_GRACE).await {
        warn!("the last spans were not exported within {SPANS_GRACE:?}");
    }
    info!("stopped");
    finished
}

/// Stops accepting requests, waits for those in progress, then stops the node after its last commit.
async fn stop_node(running: RunningNode, servers: Vec<ListenerTask>, stop: watch::Sender<bool>) -> bool {
    running.handle.ordering().resign().await;
    stop.send_replace(true);
    let stopped = join_all(servers).await;
    let cut: usize = stopped.iter().map(|stopped| stopped.as_ref().map_or(1, |stopped| stopped.cut)).sum();
    if cut > 0 {
        warn!("{cut} connections were closed: their requests took longer than {REQUESTS_GRACE:?}");
    }
    let node = timeout(NODE_GRACE, spawn_blocking(|| running.stop())).await;
    let node_stopped = matches!(node, Ok(Ok(())));
    if !node_stopped {
        warn!("the last commit was not finished within {NODE_GRACE:?}; all acknowledged writes are on disk");
    }
    cut == 0 && node_stopped
}
