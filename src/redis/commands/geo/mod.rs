//! The geo commands. Their key is a sorted set, in which the score of a member is its place on the [`grid`].

mod grid;
pub(super) mod search;

use causeway_protocol::types::CollectionType::SortedSet;
use causeway_protocol::types::Score;

use self::grid::Point;
use super::sorted_sets::{self, AddFlags};
use super::{Call, elements};
use crate::error::{NOT_A_FLOAT, Result, SYNTAX, error};
use crate::wire::numbers::double;
use crate::wire::reply::Reply;

pub(super) fn geoadd(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let mut flags = AddFlags::default();
    while let Some(word) = call.args.clone().next().filter(|word| word.len() == 2) {
        match &word.to_ascii_lowercase()[..] {
            b"nx" => flags.only_new = true,
            b"xx" => flags.only_existing = true,
            b"ch" => flags.counts_changed = true,
            _ => break,
        }
        call.args.next();
    }
    let words = call.args.len();
    if words == 0 || !words.is_multiple_of(3) || (flags.only_new && flags.only_existing) {
        return Err(SYNTAX);
    }
    let members = (0..words / 3).map(|_| Ok((take_point(call)?.score(), call.bytes()?))).collect::<Result<Vec<_>>>()?;
    sorted_sets::put(call, &key, &flags, members.into_iter())
}

pub(super) fn geopos(call: &mut Call) -> Result<Reply> {
    elements::look_up(call, SortedSet, |value| point_of(value.as_deref()).map_or(Reply::NullArray, coordinates))
}

pub(super) fn geohash(call: &mut Call) -> Result<Reply> {
    elements::look_up(call, SortedSet, |value| {
        point_of(value.as_deref()).map_or(Reply::Null, |point| point.geohash()[..].into())
    })
}

pub(super) fn geodist(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let one = call.bytes()?;
    let other = call.bytes()?;
    let unit = match call.args.len() {
        0 => 1.0,
        1 => take_unit(call)?,
        _ => return Err(SYNTAX),
    };
    let points = find(call, &key, one)?.zip(find(call, &key, other)?);
    Ok(points.map(|(one, other)| distance(one.meters_to(other) / unit)).into())
}

fn find(call: &Call, key: &str, member: &[u8]) -> Result<Option<Point>> {
    Ok(call.keys.score(key, member)?.map(|score| Point::of_score(score.get())))
}

/// Decodes the stored score of a member as a point.
fn point_of(value: Option<&[u8]>) -> Option<Point> {
    value.and_then(Score::from_bytes).map(|score| Point::of_score(score.get()))
}

fn take_point(call: &mut Call) -> Result<Point> {
    let mut degrees = || double(call.bytes()?).ok_or(NOT_A_FLOAT);
    let point = Point { longitude: degrees()?, latitude: degrees()? };
    if !point.is_on_grid() {
        return Err(format!("invalid longitude,latitude pair {:.6},{:.6}", point.longitude, point.latitude).into());
    }
    Ok(point)
}

/// Takes a unit, and returns its length in meters.
fn take_unit(call: &mut Call) -> Result<f64> {
    match call.option().as_deref() {
        Some("m") => Ok(1.0),
        Some("km") => Ok(1_000.0),
        Some("ft") => Ok(0.3048),
        Some("mi") => Ok(1_609.34),
        _ => Err(error("unsupported unit provided. please use M, KM, FT, MI")),
    }
}

fn coordinates(point: Point) -> Reply {
    Reply::array([point.longitude, point.latitude].map(Reply::Coordinate))
}

fn distance(units: f64) -> Reply {
    format!("{units:.4}")[..].into()
}
