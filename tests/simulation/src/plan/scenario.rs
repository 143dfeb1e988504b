//! The scenario of a run: commit mode, workload, server sizes and random seed.

use std::collections::BTreeSet;

use handfast_protocol::Order;

use super::commit_mode::CommitMode;
use super::keyword::Keyword;
use super::mutant::Mutant;
use super::sizes::Sizes;

/// Everything about a run except its faults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    pub commit_mode: CommitMode,
    pub orders: u32,
    /// The number of orders that always fail and become dead letters. See [`Self::is_poison`].
    pub poisons: u32,
    /// A message may fail this many times before it becomes a dead letter. 0 stands for a queue's default.
    pub attempts: u32,
    /// The number of orders that expire unless they are received within [`crate::limits::LIFETIME`]. Half are the first
    /// processable orders, and the rest are the last ones.
    pub expiring: u32,
    /// The number of orders that a producer sends during the run, each once (P24). They are the last ones. All others are in the
    /// queue at the beginning.
    pub imported: u32,
    /// Extra bytes in each order. Large orders fill the log's segments.
    pub padding: u32,
    /// A single client reads exclusively and in order. Several clients share the queue.
    pub clients: u32,
    /// The number of clients in the next stage, which receive shipments and forward them.
    pub onward: u32,
    /// How far clients combine their requests. Each level adds to those below it:
    ///
    /// 1. A client of a queue manager that coordinates begins its transaction with the receive, and sends with the request to
    ///    commit.
    /// 2. A database that is the last resource joins with that request.
    /// 3. A client goes on once the last resource has committed, without waiting for the queues.
    /// 4. The client asks to commit before the last resource has done its work.
    pub combined: u32,
    /// With 1, the transaction that sends a shipment also sends an invoice after it.
    pub invoices: u32,
    /// With 1, operators change settings of queues at any step. Queues then fill up.
    pub settings: u32,
    /// If 1, every second transaction moves the received message instead of sending a shipment (Q9). If the shipments
    /// have no consumer, operators periodically move them all to another queue.
    pub moves: u32,
    /// With 1, the orders have a queue of their own for dead letters, and an operator deletes it (Q10).
    pub dead_letters: u32,
    /// With 1, the orders have a journal. With 2, an operator turns it on and off while transactions are in doubt.
    pub journal: u32,
    /// The number of keys. If there are any, the queues of orders and shipments keep the order of each key.
    pub keys: u32,
    /// With 1, the key is the message's correlation id.
    pub correlated: u32,
    /// With 1, every third receive from a queue with keys names a key.
    pub by_key: u32,
    /// With 1, PostgreSQL has a synchronous standby, and every client's wait for it is cancelled (P124). A flush then
    /// stands for replication, and a power failure for a failover.
    pub standby: u32,
    /// With 1, the clients are those of 0.1.2: they run no probe, and call a commit uncertain if the server verifies it.
    pub older: u32,
    /// With 1, the queue manager's commits wait until a second site has synced them (P158).
    pub site: u32,
    /// The most messages that a client asks for in one receive. With 0 it uses the request for a single message.
    pub receives: u32,
    /// With 1, an exclusive reader too goes on once the last resource has committed. It needs level 3 of `combined`.
    pub ahead: u32,
    /// With 1, clients insert the marker row first, as `join` does at MariaDB and SQLite. With 2, they use `within`, and
    /// with 3 they do so over ODBC. It needs a last resource, and at most level 1 of `combined`.
    pub early: u32,
    /// With 1, most transactions write send rows. With 2, they also make sends that a savepoint undoes (P250). It
    /// needs a database, and the current feature level.
    pub savepoints: u32,
    /// With 1, each server is a cluster of three members. With 2, one member of each also starts with the program of
    /// the previous feature level.
    pub cluster: u32,
    /// Consumers may vanish with a message this many times before it becomes a dead letter (P22). 0 stands for more
    /// than any run has.
    pub abandoned: u32,
    pub sizes: Sizes,
    pub mutant: Mutant,
    /// Random choices and random faults. Without it, the oldest pending event always happens next.
    pub random_faults: Option<RandomFaults>,
}

/// The source of a run's random choices and faults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RandomFaults {
    pub seed: u64,
    /// Servers crash again and again, for long enough to process all orders.
    pub is_storm: bool,
    /// The numbers of the random faults that are injected. `None` stands for all of them.
    pub only: Option<BTreeSet<u64>>,
}

impl RandomFaults {
    pub fn of_seed(seed: u64) -> RandomFaults {
        RandomFaults { seed, is_storm: false, only: None }
    }

    pub fn storm(seed: u64) -> RandomFaults {
        RandomFaults { is_storm: true, ..RandomFaults::of_seed(seed) }
    }
}

impl Default for Scenario {
    fn default() -> Scenario {
        Scenario {
            commit_mode: CommitMode::Local,
            orders: 2,
            poisons: 0,
            attempts: 0,
            expiring: 0,
            imported: 0,
            padding: 0,
            clients: 1,
            onward: 0,
            combined: 0,
            invoices: 0,
            settings: 0,
            moves: 0,
            dead_letters: 0,
            journal: 0,
            keys: 0,
            correlated: 0,
            by_key: 0,
            standby: 0,
            older: 0,
            site: 0,
            receives: 0,
            ahead: 0,
            early: 0,
            savepoints: 0,
            cluster: 0,
            abandoned: 0,
            sizes: Sizes::default(),
            mutant: Mutant::None,
            random_faults: None,
        }
    }
}

impl Scenario {
    /// Whether the order with this number, counted from 1, always fails. These are the first orders. With batches or
    /// keys they alternate with good orders, so that a good one precedes each.
    pub(crate) fn is_poison(&self, order: u32) -> bool {
        let spacing = if self.keys > 0 || self.receives > 1 { 2 } else { 1 };
        order.is_multiple_of(spacing) && order / spacing <= self.poisons
    }

    /// The `order` setting of the queues of orders and shipments.
    pub(crate) fn order(&self) -> Order {
        match (self.keys, self.correlated) {
            (0, _) => Order::Queue,
            // Below level 33, keys do not count by default.
            (_, 0) if self.cluster > 1 => Order::Key,
            (_, 0) => Order::Queue,
            (_, _) => Order::Correlation,
        }
    }

    /// The numeric options that are 0 by default, with their words.
    fn options(&mut self) -> [(&'static str, &mut u32); 24] {
        [
            ("poisons", &mut self.poisons),
            ("attempts", &mut self.attempts),
            ("expiring", &mut self.expiring),
            ("imported", &mut self.imported),
            ("ballast", &mut self.padding),
            ("onward", &mut self.onward),
            ("combined", &mut self.combined),
            ("invoices", &mut self.invoices),
            ("settings", &mut self.settings),
            ("moves", &mut self.moves),
            ("letters", &mut self.dead_letters),
            ("journal", &mut self.journal),
            ("keys", &mut self.keys),
            ("correlated", &mut self.correlated),
            ("by-key", &mut self.by_key),
            ("standby", &mut self.standby),
            ("older", &mut self.older),
            ("site", &mut self.site),
            ("receives", &mut self.receives),
            ("ahead", &mut self.ahead),
            ("early", &mut self.early),
            ("savepoints", &mut self.savepoints),
            ("cluster", &mut self.cluster),
            ("abandoned", &mut self.abandoned),
        ]
    }

    /// Takes one word of the text. Returns false if the word is unknown.
    pub(super) fn set(&mut self, keyword: &str) -> bool {
        if let Some(commit_mode) = CommitMode::from_keyword(keyword) {
            self.commit_mode = commit_mode;
            return true;
        }
        let Some((name, value)) = keyword.split_once('=') else { return false };
        if let Some((_, option)) = self.options().into_iter().find(|(word, _)| *word == name) {
            return value.parse().map(|number| *option = number).is_ok();
        }
        let set = match name {
            "orders" => value.parse().map(|orders| self.orders = orders).is_ok(),
            "clients" => value.parse().map(|clients| self.clients = clients).is_ok(),
            "mutant" => Mutant::of_name(value).map(|mutant| self.mutant = mutant).is_some(),
            "seed" => value.parse().map(|seed| self.random_faults = Some(RandomFaults::of_seed(seed))).is_ok(),
            "storm" => value.parse().map(|seed| self.random_faults = Some(RandomFaults::storm(seed))).is_ok(),
            "only" => self.keep_only(value),
            name => self.sizes.set(name, value),
        };
        set && self.clients > 0
    }

    /// Reads the value of `only=3,17`, which stands after the seed. `only=` leaves out all random faults.
    fn keep_only(&mut self, value: &str) -> bool {
        let numbers = value.split(',').filter(|number| !number.is_empty()).map(str::parse);
        match (&mut self.random_faults, numbers.collect::<Result<BTreeSet<u64>, _>>()) {
            (Some(random_faults), Ok(numbers)) => {
                random_faults.only = Some(numbers);
                true
            }
            (None, _) | (_, Err(_)) => false,
        }
    }
}

/// Writes `local orders=2 clients=1`, then every option that is not the default.
impl std::fmt::Display for Scenario {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Scenario { commit_mode, orders, clients, sizes, mutant, random_faults, .. } = self;
        write!(f, "{} orders={orders} clients={clients}{sizes}", commit_mode.keyword())?;
        for (name, number) in self.clone().options() {
            if *number > 0 {
                write!(f, " {name}={number}")?;
            }
        }
        if *mutant != Mutant::None {
            write!(f, " mutant={}", mutant.name())?;
        }
        let Some(RandomFaults { seed, is_storm, only }) = random_faults else { return Ok(()) };
        write!(f, " {}={seed}", if *is_storm { "storm" } else { "seed" })?;
        let Some(only) = only else { return Ok(()) };
        let numbers: Vec<String> = only.iter().map(u64::to_string).collect();
        write!(f, " only={}", numbers.join(","))
    }
}
