//! `causeway get`: prints the value of a key.

use causeway_client::{BinarySibling, BinarySiblings, RawRequest};
use clap::Args;

use super::client::{NodeClient, parse};
use super::failure::{CommandError, EMPTY_KEY};
use super::nodes::{NodeAddresses, NodeLookup};
use super::output::{self, Table};
use super::session::SavedSession;

/// The arguments of `causeway get`.
#[derive(Clone, Debug, Args)]
pub struct GetArgs {
    /// The key
    key: String,
    /// Prints all siblings in a table, with their expiry and kind; the first one is the value that a plain read returns
    #[arg(long)]
    all: bool,
    /// If the key has several siblings, prints the one with the latest clock reading, which is the same on every node
    #[arg(long, conflicts_with = "all")]
    newest: bool,
    /// Prints all siblings in the node's JSON
    #[arg(long, conflicts_with_all = ["all", "newest"])]
    json: bool,
    /// With --json, prints values in base64; without it, the JSON only counts values that are not text, in left_out
    #[arg(long, requires = "json", conflicts_with_all = ["all", "newest"])]
    base64: bool,
    #[command(flatten)]
    session: SavedSession,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(get: &GetArgs, own: NodeLookup<'_>) -> Result<(), CommandError> {
    let client = NodeClient::new(&get.nodes, own)?;
    let resolve = match (get.all || get.json, get.newest) {
        (true, _) => "all",
        (_, true) => "newest",
        _ => "arrival",
    };
    if get.key.is_empty() {
        return Err(CommandError::Usage(EMPTY_KEY.to_owned()));
    }
    let request = RawRequest::get("/read").query("key", &*get.key).query("resolve", resolve);
    let request = request.query("values", get.base64.then_some("base64"));
    let answer = client.read(&get.session.apply(request)?, get.all).await?;
    if answer.status() == 404 && answer.header("causeway-siblings") == Some("0") {
        get.session.save(&answer)?;
        return Err(CommandError::Negative(format!("key not found: '{}'", output::shown(&get.key))));
    }
    get.session.accept(&answer)?;
    if get.all {
        return table(parse(&answer)?);
    }
    output::bytes(answer.body())?;
    if get.json || (output::is_terminal() && answer.body().last() != Some(&b'\n')) {
        output::bytes(b"\n")?;
    }
    if let Some(expiry) = answer.header("causeway-expires") {
        output::progress(format_args!("the value expires at {expiry}"));
    }
    match answer.header("causeway-siblings") {
        Some(count) if !get.json && count != "1" => {
            output::note(format_args!("the key has {count} siblings; --all shows all of them"));
        }
        _ => {}
    }
    Ok(())
}

fn table(answer: BinarySiblings) -> Result<(), CommandError> {
    let mut table = Table::new(&["WRITTEN AT", "DOT", "ARRIVAL", "EXPIRES AT", "KIND", "VALUE"]);
    for BinarySibling { value, dot, written_at, arrival, counter, expires_at, .. } in answer.siblings {
        let write = vec![output::time(written_at).into(), dot.into(), arrival.to_string().into()];
        table.row([write, output::value_cells(&value, counter, expires_at)].concat());
    }
    output::line(table)?;
    if answer.left_out > 0 {
        output::note(format_args!("{} more siblings did not fit into the answer", answer.left_out));
    }
    Ok(())
}
