//! What the Availability Manager and the record want of the checkpoints.

use ev_core::checkpoint::{Event, Goal, Standing};

use super::Driver;
use crate::checkpoint::active::work::Work;
use crate::checkpoint::active::{End, Obstacle, Origin, Wish};

pub struct Aim {
    wish: Wish,
    goal: Goal,
    is_moving: bool,
    /// Why the guest was stopped in vain for the present move.
    not_loaded: Option<End>,
    /// The newest record, while it must not free frames, because flushes of an earlier process may be unfinished.
    withheld_record: Option<Standing>,
}

impl Aim {
    pub fn new(origin: Origin) -> Self {
        let withheld_record = (origin == Origin::TakenUp).then_some(Standing::MayGoOn);
        Self {
            wish: Wish::No(Obstacle::Preparing),
            goal: Goal::Protect,
            is_moving: false,
            not_loaded: None,
            withheld_record,
        }
    }

    pub fn set_wish(&mut self, wish: Wish) {
        self.wish = wish;
    }

    /// `None`: checkpoints are wanted.
    pub fn obstacle(&self) -> Option<&Obstacle> {
        match &self.wish {
            Wish::Yes => None,
            Wish::No(obstacle) => Some(obstacle),
        }
    }

    pub fn goal(&self) -> Goal {
        self.goal
    }

    pub fn is_moving(&self) -> bool {
        self.is_moving
    }

    pub fn not_loaded(&self) -> Option<&End> {
        self.not_loaded.as_ref()
    }

    /// The likely reason, where the session knows of none.
    pub fn why_ended(&self, work: &Work) -> End {
        work.why_ended().cloned().unwrap_or_else(|| match &self.wish {
            Wish::No(obstacle) => End::Obstacle(obstacle.clone()),
            Wish::Yes if work.last_epoch().is_some() && self.goal == Goal::HandOver => End::NewHostSilent,
            Wish::Yes if self.goal == Goal::Release => End::Obstacle(Obstacle::NotAsked),
            Wish::Yes if !work.is_opened() => End::NotOpened,
            Wish::Yes => End::StandbySilent,
        })
    }
}

impl Driver {
    pub(super) fn follow_record(&mut self, standing: Standing, goal: Goal, is_moving: bool) {
        self.aim.not_loaded.take_if(|_| goal != Goal::HandOver);
        self.aim.goal = goal;
        self.tell(Event::Goal(if self.aim.not_loaded.is_some() { Goal::Protect } else { goal }));
        self.aim.is_moving = is_moving;
        if let Some(withheld) = &mut self.aim.withheld_record {
            *withheld = standing;
            if standing == Standing::Nothing {
                return;
            }
        }
        self.tell(Event::Record(standing));
    }

    /// The flushes of an earlier process are done.
    pub(super) fn release_record(&mut self) {
        if let Some(standing) = self.aim.withheld_record.take() {
            self.tell(Event::Record(standing));
        }
    }

    /// After the guest was stopped in vain, the pool master ends the move. No second attempt is made until then.
    pub(super) fn give_up_hand_over(&mut self, why: End) {
        self.aim.not_loaded = Some(why);
        self.tell(Event::Goal(Goal::Protect));
    }
}
