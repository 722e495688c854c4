//! Unavailable nodes and lost answers: no write is made twice, and calls continue where they can.

use std::collections::BTreeSet;
use std::time::Duration;

use causeway_client::{Client, Error, ProblemKind, Values, WriteOptions};
use causeway_testkit::{HANG_TIMEOUT, Link, free_port};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::nodes::{Cluster, at_all_nodes, patient, until};

#[tokio::test]
async fn a_session_goes_on_when_its_node_is_killed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client();
    let mut session = client.session();
    session.write(Values::new().set("k", "1"), at_all_nodes()).await.unwrap();
    cluster.nodes[0].crash();
    assert_eq!(session.read("k").await.unwrap().value(), Some("1"));
    assert_eq!(session.set("k", "2").await.unwrap().durable_on, [1]);
    // Other sessions begin at an available node.
    assert_eq!(client.session_from(session.context().unwrap()).read("k").await.unwrap().value(), Some("2"));
    cluster.nodes[1].crash();
    cluster.nodes[2].crash();
    let error = session.clone().with_timeout(Duration::from_millis(500)).read("k").await.unwrap_err();
    let Error::Unreachable { reasons } = error else { panic!("{error}") };
    assert_eq!(BTreeSet::from_iter(reasons.into_keys()), BTreeSet::from_iter(cluster.urls()));
    cluster.restart(1).await;
    assert_eq!(session.with_timeout(Duration::from_secs(60)).read("k").await.unwrap().value(), Some("2"));
}

#[tokio::test]
async fn context_of_a_dead_node_can_be_deferred() {
    let mut cluster = Cluster::start().await;
    let client = patient(cluster.urls()).wait(Duration::from_millis(100)).build().unwrap();
    let mut session = client.session();
    session.write(Values::new().set("k", "old"), at_all_nodes()).await.unwrap();
    cluster.isolate(0);
    session.set("k", "new").await.unwrap();
    cluster.nodes[0].crash();
    let mut later = client.session_from(session.context().unwrap());
    assert_eq!(later.read("k").await.unwrap_err().kind(), Some(ProblemKind::ContextNotReached));
    assert_eq!(later.context(), session.context());
    later.defer_context();
    assert_eq!(later.read("k").await.unwrap().value(), Some("old"));
    later.set("meanwhile", "v").await.unwrap();
    // A session from this context sees both writes in the end.
    let mut last = client.session_from(later.context().unwrap());
    assert_eq!(last.read("meanwhile").await.unwrap().value(), Some("v"));
    cluster.heal();
    cluster.restart(0).await;
    until("the write is back", async || (last.read("k").await.unwrap().value() == Some("new")).then_some(())).await;
    assert_eq!(last.read("meanwhile").await.unwrap().value(), Some("v"));
}

#[tokio::test]
async fn session_survives_lost_answers_and_silent_nodes() {
    let cluster = Cluster::start().await;
    let link = Link::to(cluster.launches[0].port).await;
    let urls = [link.url(), cluster.url(1).to_owned()];

    // A write whose answer was lost is made once.
    let client = patient(&urls).build().unwrap();
    let mut session = client.session();
    session.read("once").await.unwrap();
    link.lose_answers(true);
    let before = link.writes();
    let heal = async {
        until("the write is sent twice", async || (link.writes() >= before + 2).then_some(())).await;
        link.lose_answers(false);
    };
    let (written, ()) = futures_util::future::join(session.set("once", "v"), heal).await;
    let written = written.unwrap();
    assert!(written.replayed);
    assert_eq!(written.durable_on, [0]);
    let found = session.read("once").await.unwrap();
    assert_eq!(found.iter().map(|sibling| &sibling.dot).collect::<Vec<_>>(), [&written.dot]);

    // If the outcome stays unknown, the error says so, and the write can go to another node.
    let mut session = client.session();
    session.read("unknown").await.unwrap();
    let mut session = session.with_timeout(Duration::from_secs(1));
    link.lose_answers(true);
    let error = session.set("unknown", "v").await.unwrap_err();
    let Error::OutcomeUnknown(unknown) = error else { panic!("{error}") };
    assert_eq!((&unknown.node, &unknown.values), (&link.url(), &Values::new().set("unknown", "v")));
    let options = WriteOptions::new().idempotency_key(unknown.idempotency_key);
    let mut session = session.with_timeout(HANG_TIMEOUT);
    let written = session.write(unknown.values, options).await.unwrap();
    // node1 may already have received the write from node0.
    assert_eq!(written.durable_on, [1]);
    assert!(session.read("unknown").await.unwrap().values().all(|value| value == "v"));
    link.lose_answers(false);

    // The client leaves a silent node in time.
    let hasty = Client::builder(&urls).attempt_timeout(Duration::from_millis(300)).wait(Duration::from_millis(100));
    let mut session = hasty.timeout(Duration::from_secs(60)).build().unwrap().session();
    session.write(Values::new().set("silent", "v"), at_all_nodes()).await.unwrap();
    link.cut();
    assert_eq!(session.read("silent").await.unwrap().value(), Some("v"));
}

#[tokio::test]
async fn refused_connection_is_reported_as_unreachable() {
    let url = format!("http://127.0.0.1:{}", free_port());
    let client = Client::builder([&url]).timeout(Duration::from_millis(200)).build().unwrap();
    let error = client.session().set("k", "v").await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains("refused"), "{error}");
}

/// Opens a port that neither accepts nor refuses connections, as long as the other returned values live.
async fn silent_port() -> (u16, TcpListener, Vec<TcpStream>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut queued = Vec::new();
    while let Ok(stream) = timeout(Duration::from_millis(300), TcpStream::connect(("127.0.0.1", port))).await {
        queued.push(stream.unwrap());
        assert!(queued.len() < 100, "there is always room for one more");
    }
    (port, listener, queued)
}

/// While the client waits for a connection, it has sent nothing.
#[tokio::test]
async fn write_fails_over_after_connect_timeout() {
    let cluster = Cluster::start().await;
    let (port, _listener, _queued) = silent_port().await;
    let urls = [format!("http://127.0.0.1:{port}"), cluster.url(1).to_owned()];
    let hasty = Client::builder(&urls).attempt_timeout(Duration::from_millis(300)).wait(Duration::from_millis(100));
    let mut session = hasty.timeout(Duration::from_secs(30)).build().unwrap().session();
    assert_eq!(session.set("k", "v").await.unwrap().durable_on, [1]);
    let alone = Client::builder(&urls[..1]).timeout(Duration::from_millis(1_500)).build().unwrap();
    let error = alone.session().set("k", "v").await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
}
