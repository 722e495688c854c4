//! `causeway get`: prints the value of a key.

use causeway_client::{BinarySiblings, Element, RawRequest, RawResponse};
use clap::Args;
use serde::Deserialize;

use super::client::{NodeClient, PAGE, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, Table};
use super::session::SavedSession;
use super::value::PrintedValue;
use super::write::check_keys;

#[derive(Clone, Debug, Args)]
pub struct GetArgs {
    /// The key
    key: String,
    /// Prints all siblings in a table, with their expiry and kind; the first one is the value that a plain read returns
    #[arg(long)]
    all: bool,
    /// If the key has several siblings, prints the one with the latest timestamp, which is the same on every node
    #[arg(long, conflicts_with = "all")]
    newest: bool,
    /// Prints all siblings in the node's JSON
    #[arg(long, conflicts_with_all = ["all", "newest"])]
    json: bool,
    /// With --json, prints values in base64; without it, the JSON only counts values that are not text, in left_out
    #[arg(long, requires = "json", conflicts_with_all = ["all", "newest"])]
    base64: bool,
    /// Prints a collection with one element per line, as on a terminal; without it, a pipe or a file gets MessagePack
    #[arg(long, conflicts_with_all = ["all", "json"])]
    elements: bool,
    #[command(flatten)]
    session: SavedSession,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct ElementsAnswer {
    #[serde(rename = "type")]
    kind: Option<String>,
    elements: Vec<Element>,
    next: Option<String>,
}

pub(super) async fn run(get: &GetArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&get.nodes)?;
    let resolve = match (get.all || get.json, get.newest) {
        (true, _) => "all",
        (_, true) => "newest",
        _ => "arrival",
    };
    check_keys(&[&get.key])?;
    let request = RawRequest::get("/read").query("key", &*get.key).query("resolve", resolve);
    let request = request.query("values", (get.base64 || get.all).then_some("base64"));
    let answer = client.send(&get.session.apply(request)?).await?;
    if answer.status() == 404 && answer.header("causeway-siblings") == Some("0") {
        get.session.save(&answer)?;
        return Err(CliError::Negative(format!("key not found: '{}'", output::shown(&get.key))));
    }
    let wants_lines = get.elements || output::is_terminal();
    if wants_lines && is_collection(&answer) {
        elements(get, &client.only(&answer.node)).await?;
    } else {
        get.session.accept(&answer)?;
        if get.all {
            return table(parse(&answer)?);
        }
        output::bytes(answer.body())?;
        if (get.json || output::is_terminal()) && answer.body().last() != Some(&b'\n') {
            output::bytes(b"\n")?;
        }
    }
    if let Some(expiry) = answer.header("causeway-expires") {
        output::progress(format_args!("the value expires at {expiry}"));
    }
    if let Some(count) = answer.header("causeway-siblings").filter(|count| !get.json && *count != "1") {
        output::note(format_args!("the key has {count} siblings; --all shows all of them"));
    }
    Ok(())
}

fn is_collection(answer: &RawResponse) -> bool {
    answer.header("content-type") == Some("application/msgpack")
        || answer.problem().is_some_and(|problem| problem.problem_type == "/problems/collection-too-large")
}

/// Prints one line for each element, page by page.
async fn elements(get: &GetArgs, client: &NodeClient) -> Result<(), CliError> {
    let request = get.session.apply(RawRequest::get("/elements").query("key", &*get.key).query("limit", PAGE))?;
    let mut after: Option<String> = None;
    loop {
        let answer = client.send(&request.clone().query("after", after.as_deref())).await?;
        get.session.accept(&answer)?;
        let page: ElementsAnswer = parse(&answer)?;
        let has_names = page.kind.as_deref() != Some("list");
        output::bytes(page.elements.iter().map(|it| line_of(it, has_names)).collect::<String>().as_bytes())?;
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Formats an element as one line, with tabs between its name, value, score and fields. No column contains a tab, because control
/// characters are escaped.
fn line_of(element: &Element, has_name: bool) -> String {
    let name = has_name.then(|| output::escaped_bytes(&element.name));
    let columns = [name, element.value.as_deref().map(output::escaped_bytes), element.score.map(output::score)];
    let words = element.fields.iter().flat_map(|(field, value)| [field, value]);
    columns.into_iter().flatten().chain(words.map(|word| output::escaped_bytes(word))).collect::<Vec<_>>().join("\t")
        + "\n"
}

fn table(answer: BinarySiblings) -> Result<(), CliError> {
    let mut table = Table::new(&["WRITTEN AT", "DOT", "ARRIVAL", "EXPIRES AT", "KIND", "VALUE"]);
    for sibling in &answer.siblings {
        let write = [output::time(sibling.written_at), sibling.dot.clone(), sibling.arrival.to_string()];
        table.row([write.map(Into::into).to_vec(), PrintedValue::of_sibling(sibling).cells()].concat());
    }
    output::line(table)?;
    if answer.left_out > 0 {
        output::note(format_args!("{} more siblings did not fit into the response", answer.left_out));
    }
    Ok(())
}
