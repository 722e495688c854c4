//! The kinds of random faults: whom each hits, how it begins and how it ends.

use causeway_testkit::Random;
use itertools::Itertools;

use super::network::{self, Damage};
use super::testbed::Testbed;
use super::without;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FaultKind {
    /// No packet passes between the victims and the others.
    Partition,
    /// Each link of the victims is cut or not, in each direction by itself.
    CutLinks,
    ResetLinks,
    LostPackets,
    LostLargePackets,
    Freeze,
    Kill,
    /// A kill that loses all that was not synced.
    PowerCut,
    CleanRestart,
    HungDisk,
    FullDisk,
    Wipe,
    /// Adds a node to a cluster of the usual size, and otherwise removes one.
    ChangeOfMembers,
}

use FaultKind::{
    ChangeOfMembers, CleanRestart, CutLinks, Freeze, FullDisk, HungDisk, Kill, LostLargePackets, LostPackets,
    Partition, PowerCut, ResetLinks, Wipe,
};

impl FaultKind {
    pub(super) const ALL: [Self; 13] = [
        Partition,
        CutLinks,
        ResetLinks,
        LostPackets,
        LostLargePackets,
        Freeze,
        Kill,
        PowerCut,
        CleanRestart,
        HungDisk,
        FullDisk,
        Wipe,
        ChangeOfMembers,
    ];

    pub(super) fn damage(self) -> Option<Damage> {
        match self {
            Partition | CutLinks => Some(Damage::Silence),
            ResetLinks => Some(Damage::Resets),
            LostPackets => Some(Damage::Loss),
            LostLargePackets => Some(Damage::LargePacketLoss),
            _ => None,
        }
    }

    /// Whether a victim may stay the primary, and so leave a healthy node without one.
    pub(super) fn is_partial(self) -> bool {
        matches!(self, CutLinks | LostPackets | LostLargePackets)
    }
}

#[derive(Debug)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    /// For a change of members, the node that comes or goes.
    pub(super) victims: Vec<u32>,
    pub(super) links: Vec<(u32, u32)>,
    /// The nodes that get another list while the fault lasts. The others get it at its end.
    pub(super) early_restarts: Vec<u32>,
}

pub(super) fn shuffled<T: Copy>(items: &[T], random: &mut Random) -> Vec<T> {
    items.iter().copied().sorted_by_cached_key(|_| random.number()).collect()
}

impl Fault {
    /// Chooses the victims among `candidates`, of which it prefers the first. `ids` are all nodes.
    pub(super) fn choose(kind: FaultKind, candidates: &[u32], ids: &[u32], random: &mut Random) -> Self {
        let most = match kind {
            // Now and then, all nodes.
            Freeze | Kill | PowerCut | CutLinks | ResetLinks | LostPackets if random.percent(25) => candidates.len(),
            Wipe | ChangeOfMembers => 1,
            _ => 1 + random.below(ids.len() as u64 / 2) as usize,
        };
        let victims = Vec::from_iter(candidates.iter().copied().take(most));
        let links = match kind {
            CutLinks => {
                let links = shuffled(&network::links_between(&victims, ids).into_iter().unique().collect_vec(), random);
                links[..=random.below(links.len() as u64) as usize].to_vec()
            }
            Partition => network::links_between(&victims, &without(ids, &victims)),
            _ if kind.damage().is_some() => network::links_between(&victims, ids).into_iter().unique().collect(),
            _ => Vec::new(),
        };
        Self { kind, victims, links, early_restarts: Vec::new() }
    }

    pub(super) async fn begin(&self, bed: &mut Testbed) {
        let victims = &self.victims;
        match self.kind {
            Partition | CutLinks | ResetLinks | LostPackets | LostLargePackets => {
                network::damage(&self.links, self.kind.damage().unwrap()).await;
            }
            Freeze => {
                for id in victims {
                    bed.freeze(*id).await;
                }
            }
            Kill => bed.kill(victims),
            PowerCut => {
                bed.kill(victims);
                victims.iter().for_each(|id| bed.volume(*id).lose_cache());
            }
            CleanRestart => {
                for id in victims {
                    bed.stop(*id).await;
                }
            }
            HungDisk => victims.iter().for_each(|id| bed.hang_disk(*id)),
            FullDisk => {
                for id in victims {
                    bed.fill_disk(*id).await;
                }
            }
            Wipe => {
                bed.wipe(victims);
                bed.run(victims).await;
            }
            ChangeOfMembers => self.begin_change(bed).await,
        }
    }

    /// A removed node runs on, with the old list, until the fault ends.
    async fn begin_change(&self, bed: &mut Testbed) {
        let id = self.victims[0];
        if bed.list.contains(&id) {
            bed.remove(id);
        } else {
            bed.list.push(id);
            bed.run(&[id]).await;
        }
        for id in &self.early_restarts {
            bed.restart(*id).await;
        }
    }

    /// The links heal when the cluster settles.
    pub(super) async fn end(&self, bed: &mut Testbed) {
        let victims = &self.victims;
        match self.kind {
            Partition | CutLinks | ResetLinks | LostPackets | LostLargePackets | Wipe => {}
            Freeze => victims.iter().for_each(|id| bed.thaw(*id)),
            Kill | PowerCut | CleanRestart => bed.run(victims).await,
            HungDisk => victims.iter().for_each(|id| bed.release_disk(*id)),
            FullDisk => {
                for id in victims {
                    bed.free_disk(*id).await;
                }
            }
            ChangeOfMembers => {
                for id in without(&without(&bed.list, victims), &self.early_restarts) {
                    bed.restart(id).await;
                }
                if !bed.list.contains(&victims[0]) {
                    bed.stop(victims[0]).await;
                    bed.discard_volume(victims[0]);
                }
            }
        }
    }
}
