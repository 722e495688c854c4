//! Points on the earth, and the grid that gives each a score.
//!
//! The grid has 2²⁶ columns and rows. A score takes its bits alternately from the column and the row. So a [`GridCell`]
//! of a coarser grid is a range of scores, and a search reads at most nine such ranges. The numbers are those of Redis,
//! so scores can be copied.

use std::ops::{Range, RangeInclusive};

const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;
/// Half of the equator in the Mercator projection, which has no poles.
const HALF_EQUATOR_METERS: f64 = 20_037_726.37;
const MAX_LONGITUDE: f64 = 180.0;
const MAX_LATITUDE: f64 = 85.051_128_78;
const FINEST_LEVEL: u32 = 26;

/// In degrees.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    pub(super) fn is_on_grid(self) -> bool {
        self.longitude.abs() <= MAX_LONGITUDE && self.latitude.abs() <= MAX_LATITUDE
    }

    pub(super) fn score(self) -> f64 {
        GridCell::around(self, FINEST_LEVEL).number() as f64
    }

    /// Returns the middle of the score's cell, which is less than half a meter from the point that was written.
    pub(super) fn of_score(score: f64) -> Self {
        let number = score as u64;
        let cell = GridCell { level: FINEST_LEVEL, column: even_bits(number >> 1), row: even_bits(number) };
        let middle = |degrees: RangeInclusive<f64>| (degrees.start() + degrees.end()) / 2.0;
        Self {
            longitude: middle(cell.longitudes()).min(MAX_LONGITUDE),
            latitude: middle(cell.latitudes()).min(MAX_LATITUDE),
        }
    }

    /// Returns the standard geohash, whose grid reaches the poles. Its eleventh letter is always 0.
    pub(super) fn geohash(self) -> [u8; 11] {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let row = index_of(self.latitude, 90.0, FINEST_LEVEL);
        let number = GridCell { row, ..GridCell::around(self, FINEST_LEVEL) }.number();
        std::array::from_fn(|at| {
            47_usize.checked_sub(5 * at).map_or(b'0', |shift| LETTERS[(number >> shift) as usize % 32])
        })
    }

    /// Returns the distance on a sphere, by the haversine formula.
    pub(super) fn meters_to(self, other: Self) -> f64 {
        let [from, to] = [self, other].map(|point| point.latitude.to_radians());
        let across = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_METERS * (to - from).abs();
        }
        let along = ((to - from) / 2.0).sin();
        2.0 * EARTH_RADIUS_METERS * (along * along + from.cos() * to.cos() * across * across).sqrt().asin()
    }
}

/// In meters.
#[derive(Clone, Copy, Debug)]
pub(super) enum Extent {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Area {
    pub(super) center: Point,
    pub(super) extent: Extent,
}

impl Area {
    /// Returns the distance from the area's center to a point; `None` if the point is outside the area.
    pub(super) fn meters_to(self, point: Point) -> Option<f64> {
        let meters = self.center.meters_to(point);
        let is_inside = match self.extent {
            Extent::Circle { radius } => meters <= radius,
            Extent::Box { width, height } => {
                let corner = Point { latitude: point.latitude, ..self.center };
                corner.meters_to(self.center) <= height / 2.0 && corner.meters_to(point) <= width / 2.0
            }
        };
        is_inside.then_some(meters)
    }

    /// Returns ranges of scores that cover the area. An unsorted search replies in the order of these ranges, as Redis does.
    pub(super) fn score_ranges(self) -> Vec<Range<u64>> {
        const NEIGHBORS: [[i32; 2]; 9] = [[0, 0], [0, 1], [0, -1], [1, 0], [-1, 0], [1, 1], [-1, 1], [1, -1], [-1, -1]];
        let [southwest, northeast] = self.corners();
        let mut middle = GridCell::around(self.center, self.level());
        let are_too_small = *middle.moved([0, 1]).latitudes().end() < northeast.latitude
            || *middle.moved([0, -1]).latitudes().start() > southwest.latitude
            || *middle.moved([1, 0]).longitudes().end() < northeast.longitude
            || *middle.moved([-1, 0]).longitudes().start() > southwest.longitude;
        if are_too_small && middle.level > 1 {
            middle = GridCell::around(self.center, middle.level - 1);
        }
        let reaches = |offset: i32, own: RangeInclusive<f64>, least: f64, most: f64| match offset {
            _ if middle.level == 1 => true,
            -1 => least <= *own.start(),
            1 => most >= *own.end(),
            _ => true,
        };
        let mut ranges = Vec::new();
        for [east, north] in NEIGHBORS {
            let is_needed = reaches(east, middle.longitudes(), southwest.longitude, northeast.longitude)
                && reaches(north, middle.latitudes(), southwest.latitude, northeast.latitude);
            let scores = middle.moved([east, north]).scores();
            if is_needed && !ranges.contains(&scores) {
                ranges.push(scores);
            }
        }
        ranges
    }

    /// Returns the grid level (see [`GridCell`]) whose cells are about as large as the area. Near the poles, cells are narrower, so
    /// it chooses a coarser level.
    fn level(self) -> u32 {
        let radius = match self.extent {
            Extent::Circle { radius } => radius,
            Extent::Box { width, height } => (width / 2.0).hypot(height / 2.0),
        };
        let is_within_earth = |doublings: &i32| radius * 2_f64.powi(*doublings) < HALF_EQUATOR_METERS;
        let doublings = (0..2 * FINEST_LEVEL as i32).take_while(is_within_earth).count();
        let near_pole = [66.0, 80.0].into_iter().filter(|latitude| self.center.latitude.abs() > *latitude).count();
        (doublings.saturating_sub(1 + near_pole) as u32).clamp(1, FINEST_LEVEL)
    }

    /// Returns the corners of a rectangle around the area, in the southwest and in the northeast.
    fn corners(self) -> [Point; 2] {
        let [across, along] = match self.extent {
            Extent::Circle { radius } => [radius; 2],
            Extent::Box { width, height } => [width / 2.0, height / 2.0],
        };
        let Point { longitude, latitude } = self.center;
        let north = (along / EARTH_RADIUS_METERS).to_degrees();
        // Degrees of longitude get shorter towards the poles. So compute the width at the edge that is nearer to a pole, where it
        // spans the most degrees.
        let east = (across / EARTH_RADIUS_METERS / (latitude.abs() + north).to_radians().cos()).to_degrees();
        [-1.0, 1.0].map(|sign| Point { longitude: longitude + sign * east, latitude: latitude + sign * north })
    }
}

/// A cell of the grid that has 2^`level` columns and rows.
#[derive(Clone, Copy)]
struct GridCell {
    level: u32,
    column: u32,
    row: u32,
}

impl GridCell {
    fn around(point: Point, level: u32) -> Self {
        Self {
            level,
            column: index_of(point.longitude, MAX_LONGITUDE, level),
            row: index_of(point.latitude, MAX_LATITUDE, level),
        }
    }

    /// Returns the cell at this offset. The grid wraps around at its edges.
    fn moved(self, [east, north]: [i32; 2]) -> Self {
        let wrap = |index: u32, offset| {
            if offset == 0 { index } else { index.wrapping_add_signed(offset) % (1 << self.level) }
        };
        Self { column: wrap(self.column, east), row: wrap(self.row, north), ..self }
    }

    fn number(self) -> u64 {
        spread_bits(self.column) << 1 | spread_bits(self.row)
    }

    fn scores(self) -> Range<u64> {
        let finer_bits = 2 * (FINEST_LEVEL - self.level);
        self.number() << finer_bits..(self.number() + 1) << finer_bits
    }

    fn longitudes(self) -> RangeInclusive<f64> {
        degrees_of(self.column, MAX_LONGITUDE, self.level)
    }

    fn latitudes(self) -> RangeInclusive<f64> {
        degrees_of(self.row, MAX_LATITUDE, self.level)
    }
}

/// Returns the grid column of a longitude, or the row of a latitude. The axis runs from `-max` to `max` degrees, and has 2^`level`
/// cells.
fn index_of(degrees: f64, max: f64, level: u32) -> u32 {
    ((degrees + max) / (2.0 * max) * f64::from(1_u32 << level)) as u32
}

fn degrees_of(index: u32, max: f64, level: u32) -> RangeInclusive<f64> {
    let edge = |index: f64| index / f64::from(1_u32 << level) * (2.0 * max) - max;
    edge(index.into())..=edge(f64::from(index) + 1.0)
}

/// Moves bit `n` to bit `2n`.
fn spread_bits(index: u32) -> u64 {
    (0..32).map(|bit| u64::from(index >> bit & 1) << (2 * bit)).sum()
}

/// Reverses [`spread_bits`].
fn even_bits(number: u64) -> u32 {
    (0..32).map(|bit| ((number >> (2 * bit) & 1) as u32) << bit).sum()
}
