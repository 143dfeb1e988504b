//! Derives from a seed which faults a run injects, and how often.

use handfast_wal::disk::{Crash, SplitMix64, Survival};

/// Times are in ticks. A fault with `Some(n)` happens once in `n` ticks, on average.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub seed: u64,
    /// The size to which the cluster grows.
    pub members: usize,
    /// The tick at which the faults begin.
    pub faults_from: u64,
    pub kills: Option<u64>,
    /// The leader is killed between the two entries of a membership change.
    pub kills_within_changes: Option<u64>,
    pub power_losses: Option<u64>,
    /// All members at once.
    pub blackouts: Option<u64>,
    /// A write or sync of a log fails.
    pub disk_errors: Option<u64>,
    pub hung_disks: Option<u64>,
    pub full_disks: Option<u64>,
    pub pauses: Option<u64>,
    /// One start in this many is cut off by a power loss.
    pub cut_starts: Option<u64>,
    /// A member hears nobody, and in half of the cases nobody hears it.
    pub partitions: Option<u64>,
    /// One direction between two members is cut.
    pub cuts: Option<u64>,
    /// A connection breaks.
    pub breaks: Option<u64>,
    pub transfers: Option<u64>,
    pub tenures_ended: Option<u64>,
    /// A member is removed or replaced. In half of the cases its disk is lost.
    pub removals: Option<u64>,
    /// The longest network delay.
    pub delays: Option<u64>,
    /// The longest time of a sync.
    pub slow_disks: Option<u64>,
    pub slow_apply: Option<u64>,
    /// The leader proposes an entry that no client waits for.
    pub fillers: Option<u64>,
    /// A store is flushed.
    pub flushes: Option<u64>,
    /// The log that is kept below the flush mark for a member that is away.
    pub retained_bytes: u64,
    /// The time that it takes to send a snapshot.
    pub snapshot_ticks: u64,
}

impl Plan {
    /// Nothing goes wrong.
    pub fn calm(seed: u64) -> Plan {
        Plan { seed, members: 3, ..Plan::default() }
    }

    /// Each kind of fault is in half of the plans.
    pub fn new(seed: u64) -> Plan {
        let mut random = SplitMix64::new(seed ^ 0x6D65_6D62_6572_7321);
        let members = if random.below(6) == 0 { 5 } else { 3 };
        let flushes = (random.below(8) > 0).then(|| 20 + random.below(300));
        let mut draw = |least: u64, most: u64| random.coin().then(|| least + random.below(most - least + 1));
        Plan {
            seed,
            members,
            faults_from: draw(200, 800).unwrap_or(0),
            kills: draw(200, 3_000),
            kills_within_changes: draw(4, 20),
            power_losses: draw(200, 3_000),
            blackouts: draw(1_500, 8_000),
            disk_errors: draw(500, 4_000),
            hung_disks: draw(1_000, 6_000),
            full_disks: draw(1_000, 6_000),
            pauses: draw(500, 4_000),
            cut_starts: draw(2, 10),
            partitions: draw(400, 4_000),
            cuts: draw(200, 3_000),
            breaks: draw(10, 300),
            transfers: draw(200, 3_000),
            tenures_ended: draw(100, 2_000),
            removals: draw(100, 1_500),
            delays: draw(2, 14),
            slow_disks: draw(2, 24),
            slow_apply: draw(1, 20),
            fillers: draw(8, 60),
            flushes,
            retained_bytes: draw(500, 10_000).unwrap_or(0),
            snapshot_ticks: draw(1, 200).unwrap_or(0),
        }
    }
}

pub(super) fn any_power_loss(random: &mut SplitMix64) -> Crash {
    let changes = random.below(8) as usize;
    Crash::PowerLoss(match random.below(5) {
        0 => Survival::Nothing,
        1 => Survival::Everything,
        2 => Survival::Prefix { changes },
        3 => Survival::Torn { changes, bytes: random.below(2_000) as usize },
        _ => Survival::Sectors { seed: random.next_u64() },
    })
}
