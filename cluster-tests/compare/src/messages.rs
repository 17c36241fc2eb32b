//! Compare the cost of message fan-out with plain socket writes

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::SERVICE_KEY;
use futures::{SinkExt, StreamExt};
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::processes::usage;
use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, thousands};

const TOPIC: &str = "realtime:room";
/// How long a message may take to all subscribers.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(30);
/// The read buffer of a subscriber, which is cleared for every read.
const BUFFER_BYTES: usize = 4 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct MessageCostArgs {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Messages per measurement
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..=1_000))]
    messages: u32,
    /// Subscribers, spread over three nodes
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=5_000))]
    subscribers: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub(crate) async fn run(args: &MessageCostArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "rounds": args.rounds, "messages": args.messages, "subscribers": args.subscribers, "nodes": 3,
    }));
    let deliveries = f64::from(args.messages) * f64::from(args.subscribers);
    let micros = |time: Duration| time.as_secs_f64() * 1e6 / deliveries;
    let mut rounds = Vec::new();
    for _ in 0..args.rounds {
        rounds.push((micros(by_nodes(args, &aerodb).await?), micros(by_bare_writer(args).await?)));
    }
    let title = format!("Messages to {} subscribers", thousands(f64::from(args.subscribers)));
    let mut table =
        ComparisonTable::new(&title, &["µs of the nodes for each", "of a bare writer", "ratio"]);
    let median = |of: fn(&(f64, f64)) -> f64| {
        format!("{:.2}", MedianSpread::of(rounds.iter().map(of)).median)
    };
    table.row(vec![median(|one| one.0), median(|one| one.1), median(|one| one.1 / one.0)]);
    report.add(table);
    Ok(())
}

fn message() -> Value {
    let payload =
        json!({ "type": "broadcast", "event": "said", "payload": { "text": "x".repeat(100) } });
    json!(["1", null, TOPIC, "broadcast", payload])
}

/// Waits until each subscriber has added a permit.
async fn wait_for_all(received: &Semaphore, subscribers: u32) -> Result<()> {
    let all = timeout(DELIVERY_TIME_MAX, received.acquire_many(subscribers)).await;
    all.context("a message has not reached all subscribers")??.forget();
    Ok(())
}

/// The processor time of the nodes for all messages.
async fn by_nodes(args: &MessageCostArgs, aerodb: &Aerodb) -> Result<Duration> {
    let (received, mut subscribers) = (Arc::new(Semaphore::new(0)), JoinSet::new());
    let nodes = aerodb.cluster.nodes();
    for node in nodes.iter().cycle().take(args.subscribers as usize) {
        let (mut socket, received) = (join(&node.url()).await?, received.clone());
        subscribers.spawn(async move {
            while let Some(Ok(frame)) = socket.next().await {
                let is_said = frame.to_text().is_ok_and(|text| text.contains("said"));
                received.add_permits(usize::from(is_said));
            }
        });
    }
    let (mut sender, text) = (join(&nodes[0].url()).await?, message().to_string());
    let before = usage(&aerodb.pids()).cpu;
    for _ in 0..args.messages {
        sender.send(Message::text(text.clone())).await?;
        wait_for_all(&received, args.subscribers).await?;
    }
    Ok(usage(&aerodb.pids()).cpu.saturating_sub(before))
}

/// A socket in the channel.
async fn join(url: &str) -> Result<WebSocketStream<TcpStream>> {
    let address = url.trim_start_matches("http://");
    let connection = TcpStream::connect(address).await?;
    connection.set_nodelay(true)?;
    let url = format!("ws://{address}/realtime/v1/websocket?vsn=2.0.0&apikey={SERVICE_KEY}");
    let config = WebSocketConfig::default().read_buffer_size(BUFFER_BYTES);
    let (mut socket, _) = client_async_with_config(url, connection, Some(config)).await?;
    let payload = json!({ "config": { "presence": { "enabled": false } } });
    socket.send(Message::text(json!(["1", "1", TOPIC, "phx_join", payload]).to_string())).await?;
    let answer = socket.next().await.context("the node closed a socket")??;
    let answer: Value = serde_json::from_str(answer.to_text()?)?;
    ensure!(answer[4]["status"] == "ok", "{answer}");
    Ok(socket)
}

/// The processor time of one thread that writes all messages to plain sockets.
async fn by_bare_writer(args: &MessageCostArgs) -> Result<Duration> {
    let (received, mut subscribers) = (Arc::new(Semaphore::new(0)), JoinSet::new());
    let (listener, text) = (std::net::TcpListener::bind("127.0.0.1:0")?, message().to_string());
    let mut sockets = Vec::new();
    for _ in 0..args.subscribers {
        let mut socket = TcpStream::connect(listener.local_addr()?).await?;
        let (written, _) = listener.accept()?;
        written.set_nodelay(true)?;
        sockets.push(written);
        let (received, mut buffer) = (received.clone(), vec![0; text.len()]);
        subscribers.spawn(async move {
            while socket.read_exact(&mut buffer).await.is_ok() {
                received.add_permits(1);
            }
        });
    }
    let (runtime, messages, count) = (Handle::current(), args.messages, args.subscribers);
    let write = move || {
        let before = thread_cpu()?;
        for _ in 0..messages {
            sockets.iter_mut().try_for_each(|socket| socket.write_all(text.as_bytes()))?;
            runtime.block_on(wait_for_all(&received, count))?;
        }
        Ok(thread_cpu()?.saturating_sub(before))
    };
    tokio::task::spawn_blocking(write).await?
}

fn thread_cpu() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ThreadCPUTime).try_into()?)
}
