//! A plan is the complete input of a run: the scenario, the random seed and the injected faults. Its text form is
//! enough to reproduce the run.

mod commit_mode;
mod fault;
mod incident;
mod keyword;
mod mutant;
mod scenario;
mod sizes;

pub use commit_mode::CommitMode;
pub use fault::{FAILURE_GROUPS, FailureMode, InjectedFault, Messages, Moment, Recovery, Victim};
pub use incident::Incident;
pub use keyword::Keyword;
pub(crate) use keyword::keywords;
pub use mutant::Mutant;
pub use scenario::{RandomFaults, Scenario};
pub use sizes::Sizes;

/// A scenario and the faults to inject into it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub scenario: Scenario,
    /// The faults, in the order in which they are injected.
    pub faults: Vec<InjectedFault>,
}

/// The text is not a plan.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{keyword:?} has no place in a plan; a plan is a line such as: {example}")]
pub struct PlanError {
    keyword: String,
    example: String,
}

impl Plan {
    pub fn new(scenario: Scenario) -> Plan {
        Plan { scenario, faults: Vec::new() }
    }

    #[must_use]
    pub fn with_fault(&self, fault: InjectedFault) -> Plan {
        let mut plan = self.clone();
        plan.faults.push(fault);
        plan
    }

    pub fn incidents(&self) -> impl Iterator<Item = Incident> {
        self.faults.iter().filter_map(|fault| if let Victim::Incident(it) = fault.victim { Some(it) } else { None })
    }

    /// Reads what `Display` prints.
    pub fn of_text(text: &str) -> Result<Plan, PlanError> {
        let mut plan = Plan::new(Scenario::default());
        for keyword in text.split_whitespace() {
            if let Some(fault) = InjectedFault::of_text(keyword) {
                plan.faults.push(fault);
            } else if !plan.scenario.set(keyword) {
                return Err(PlanError {
                    keyword: keyword.to_owned(),
                    example: Plan::new(Scenario::default()).to_string(),
                });
            }
        }
        Ok(plan)
    }
}

impl std::fmt::Display for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.scenario)?;
        self.faults.iter().try_for_each(|fault| write!(f, " {fault}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reads_back_as_it_is_printed() {
        let fault = InjectedFault {
            moment: Moment::Change(9),
            victim: Victim::Host,
            mode: FailureMode::Torn,
            messages: Messages::Lost,
            back: Recovery::Late,
        };
        for commit_mode in CommitMode::all() {
            for (mutant, random_faults) in [
                (Mutant::None, None),
                (Mutant::SkipsReplay, Some(RandomFaults { only: Some([3, 17].into()), ..RandomFaults::storm(77) })),
            ] {
                let scenario = Scenario {
                    commit_mode,
                    mutant,
                    random_faults,
                    orders: 5,
                    poisons: 1,
                    padding: 7,
                    clients: 2,
                    ..Scenario::default()
                };
                let later = InjectedFault { moment: Moment::Step(40), ..fault };
                let plan = Plan::new(scenario).with_fault(fault).with_fault(later);
                assert_eq!(Plan::of_text(&plan.to_string()), Ok(plan));
            }
        }
    }

    #[test]
    fn an_unknown_keyword_is_reported() {
        let refused = Plan::of_text("local 17:server:kill:arrive").unwrap_err();
        assert_eq!(refused.keyword, "17:server:kill:arrive");
    }
}
