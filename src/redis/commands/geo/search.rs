//! `GEOSEARCH` and its older forms.

use std::borrow::Cow;
use std::ops::Bound;

use causeway_protocol::types::CollectionType::SortedSet;
use causeway_protocol::types::{CompactBytes, End, Score, Span};

use super::grid::{Area, Extent, Point};
use super::{coordinates, distance, find, take_point, take_unit};
use crate::commands::{Call, elements};
use crate::error::{Result, SYNTAX, error};
use crate::wire::element_list::{Columns, ElementList, ReplySize};
use crate::wire::numbers::double;
use crate::wire::reply::Reply;

/// How a command names the center of its area.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::commands) enum Center {
    Point,
    Member,
}

#[derive(Default)]
struct GeoSearch<'a> {
    key: Cow<'a, str>,
    has_members: bool,
    center: Option<(Center, Point)>,
    extent: Option<Extent>,
    /// The length of the client's unit, in meters.
    unit: f64,
    /// With `First`, the nearest member comes first.
    order: Option<End>,
    count: Option<usize>,
    /// The option `ANY`: the search stops after `count` matches, even if they are not the first in `order`.
    takes_any: bool,
    with_distances: bool,
    with_scores: bool,
    with_points: bool,
    target: Option<Cow<'a, str>>,
    stores_distances: bool,
}

struct FoundMember {
    name: CompactBytes,
    score: Score,
    meters: f64,
}

pub(in crate::commands) fn geosearch(call: &mut Call, stores: bool) -> Result<Reply> {
    let target = stores.then(|| call.key()).transpose()?;
    let mut search = GeoSearch { target, ..GeoSearch::take_key(call)? };
    while let Some(option) = call.option() {
        let center = search.center.map(|(center, _)| center);
        let is_box = search.extent.map(|extent| matches!(extent, Extent::Box { .. }));
        match (&option[..], call.args.len()) {
            ("frommember", 1..) if center != Some(Center::Point) => search.take_center(call, Center::Member)?,
            ("fromlonlat", 2..) if center != Some(Center::Member) => search.take_center(call, Center::Point)?,
            ("byradius", 2..) if is_box != Some(true) => search.take_circle(call)?,
            ("bybox", 3..) if is_box != Some(false) => search.take_box(call)?,
            ("storedist", _) if stores => search.stores_distances = true,
            _ => search.take_option(call, &option)?,
        }
    }
    search.run(call, "GEOSEARCHSTORE")
}

pub(in crate::commands) fn georadius(call: &mut Call, center: Center, may_store: bool) -> Result<Reply> {
    let mut search = GeoSearch::take_key(call)?;
    search.take_center(call, center)?;
    if search.has_members || center == Center::Point {
        search.take_circle(call)?;
    } else {
        // If the key does not exist, Redis does not validate the radius of `GEORADIUSBYMEMBER`. So skip the radius and its unit.
        call.args.nth(1);
        search.extent = Some(Extent::Circle { radius: 0.0 });
    }
    while let Some(option) = call.option() {
        if may_store && call.args.len() > 0 && matches!(&option[..], "store" | "storedist") {
            search.target = Some(call.key()?);
            search.stores_distances = option == "storedist";
        } else {
            search.take_option(call, &option)?;
        }
    }
    search.run(call, "STORE option in GEORADIUS")
}

fn take_length(call: &mut Call, what: &str) -> Result<f64> {
    double(call.bytes()?).ok_or_else(|| format!("need numeric {what}").into())
}

impl<'a> GeoSearch<'a> {
    fn take_key(call: &mut Call<'a, '_>) -> Result<Self> {
        let key = call.key()?;
        Ok(Self { has_members: call.keys.collection(&key, SortedSet)?.is_some(), key, ..Self::default() })
    }

    fn take_center(&mut self, call: &mut Call, center: Center) -> Result<()> {
        let point = match center {
            Center::Point => take_point(call)?,
            Center::Member if self.has_members => {
                let member = call.bytes()?;
                find(call, &self.key, member)?.ok_or(error("could not decode requested zset member"))?
            }
            Center::Member => call.bytes().map(|_| Point::default())?,
        };
        self.center = Some((center, point));
        Ok(())
    }

    fn take_circle(&mut self, call: &mut Call) -> Result<()> {
        let radius = take_length(call, "radius")?;
        if radius < 0.0 {
            return Err(error("radius cannot be negative"));
        }
        self.unit = take_unit(call)?;
        self.extent = Some(Extent::Circle { radius: radius * self.unit });
        Ok(())
    }

    fn take_box(&mut self, call: &mut Call) -> Result<()> {
        let width = take_length(call, "width")?;
        let height = take_length(call, "height")?;
        if width < 0.0 || height < 0.0 {
            return Err(error("height or width cannot be negative"));
        }
        self.unit = take_unit(call)?;
        self.extent = Some(Extent::Box { width: width * self.unit, height: height * self.unit });
        Ok(())
    }

    /// Parses an option that `GEOSEARCH` and all `GEORADIUS…` commands accept.
    fn take_option(&mut self, call: &mut Call, option: &str) -> Result<()> {
        match option {
            "withdist" => self.with_distances = true,
            "withhash" => self.with_scores = true,
            "withcoord" => self.with_points = true,
            "any" => self.takes_any = true,
            "asc" => self.order = Some(End::First),
            "desc" => self.order = Some(End::Last),
            "count" => {
                let count = usize::try_from(call.integer()?).ok().filter(|count| *count > 0);
                self.count = Some(count.ok_or(error("COUNT must be > 0"))?);
            }
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    fn details(&self) -> usize {
        [self.with_distances, self.with_scores, self.with_points].into_iter().filter(|is_wanted| *is_wanted).count()
    }

    /// Runs the search, and replies with its result or stores it. `storing` is how an error message refers to the command or option
    /// that stores the result.
    fn run(mut self, call: &mut Call, storing: &str) -> Result<Reply> {
        if self.target.is_some() && self.details() > 0 {
            return Err(format!("{storing} is not compatible with WITHDIST, WITHHASH and WITHCOORD options").into());
        }
        let lacks = |choice: &str| format!("exactly one of {choice} can be specified for {}", call.spec.name);
        let (_, center) = self.center.ok_or_else(|| lacks("FROMMEMBER or FROMLONLAT"))?;
        let extent = self.extent.ok_or_else(|| lacks("BYRADIUS and BYBOX"))?;
        match self.count {
            None if self.takes_any => return Err(error("the ANY argument requires COUNT argument")),
            Some(_) if !self.takes_any => _ = self.order.get_or_insert(End::First),
            _ => {}
        }
        let found = self.find_in(call, Area { center, extent })?;
        let Some(target) = &self.target else {
            return Ok(Reply::array(found.into_iter().map(|member| self.describe(member))));
        };
        let mut members = ElementList::new(Columns::NamesAndScores);
        for FoundMember { name, score, meters } in found {
            let distance = Score::new(meters / self.unit).filter(|_| self.stores_distances);
            members.push(call.supervisor, &name, &distance.unwrap_or(score).to_bytes())?;
        }
        elements::store(call, target, SortedSet, &members)
    }

    fn find_in(&self, call: &Call, area: Area) -> Result<Vec<FoundMember>> {
        let most = self.count.unwrap_or(usize::MAX);
        let mut found = Vec::new();
        let mut size = ReplySize::default();
        // Count each match as several elements towards the reply limit: it takes that much memory, in `found` and then in the reply.
        let elements = 4 + 6 * self.details();
        let has_enough = |found: &[FoundMember]| self.takes_any && found.len() == most;
        for scores in area.score_ranges() {
            let [start, end] = [scores.start, scores.end].map(|score| Score::new(score as f64).unwrap_or(Score::ZERO));
            let span = Span::of_scores(Bound::Included(start), Bound::Excluded(end));
            call.keys.span(&self.key, &span, End::First)?.visit(|member| {
                let score = member.score();
                let Some(meters) = area.meters_to(Point::of_score(score.get())) else { return Ok(true) };
                size.add(call.supervisor, elements, member.name.len())?;
                found.push(FoundMember { name: member.name.into(), score, meters });
                // Drop surplus members early, so that the memory grows with `COUNT` and not with the area.
                if found.len() / 2 > most {
                    self.keep_first(&mut found, most);
                    size = ReplySize::default();
                    size.add(call.supervisor, elements * most, found.iter().map(|member| member.name.len()).sum())?;
                }
                Result::<_>::Ok(!has_enough(&found))
            })?;
            if has_enough(&found) {
                break;
            }
        }
        self.keep_first(&mut found, most);
        Ok(found)
    }

    fn keep_first(&self, found: &mut Vec<FoundMember>, count: usize) {
        match self.order {
            Some(End::First) => found.sort_by(|one, other| one.meters.total_cmp(&other.meters)),
            Some(End::Last) => found.sort_by(|one, other| other.meters.total_cmp(&one.meters)),
            None => {}
        }
        found.truncate(count);
    }

    fn describe(&self, FoundMember { name, score, meters }: FoundMember) -> Reply {
        if self.details() == 0 {
            return name.into();
        }
        let mut fields = Vec::with_capacity(1 + self.details());
        fields.push(name.into());
        fields.extend(self.with_distances.then(|| distance(meters / self.unit)));
        fields.extend(self.with_scores.then(|| Reply::Integer(score.get() as i64)));
        fields.extend(self.with_points.then(|| coordinates(Point::of_score(score.get()))));
        Reply::Array(fields)
    }
}
