//! Every rewrite, and all of them together, against the interpreter.

mod spill;

use crate::transform::inline_lets::unique_locals;
use crate::transform::pipeline::{FINAL, LOGICAL, optimize, optimize_maintained};
use crate::transform::random::{Dice, Relations, random_constant, random_plan, random_window};
use crate::transform::{Maintenance, Zone};
use plan::agg::AggregateFunc;
use plan::explain::{NoNames, explain_mir};
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand};
use plan::{Mir, WindowExpr, WindowFunc};
use repr::{Datum, Diff, Level, Row, SqlError, SqlState, SqlType};

const PLANS: u64 = 250;

fn compare(relations: &Relations, before: &Mir, after: &Mir, expected: &[(Row, Diff)], what: &str) {
    let types = |mir: &Mir| {
        mir.types()
            .into_iter()
            .map(|t| t.ty.without_typmod())
            .collect::<Vec<_>>()
    };
    let text = |mir: &Mir| explain_mir(mir, &NoNames);
    let context = || format!("{what}:\n{}\nbecame\n{}", text(before), text(after));
    assert_eq!(types(before), types(after), "types, {}", context());
    match relations.eval(after) {
        Ok(rows) => assert_eq!(rows, expected, "{}", context()),
        Err(error) if error.sqlstate == SqlState::OUT_OF_MEMORY => {}
        Err(error) => panic!("{error} {}", context()),
    }
}

/// Calls `f` with random plans that can be evaluated.
pub fn for_random_plans(count: u64, mut f: impl FnMut(u64, &Relations, Mir, Vec<(Row, Diff)>)) {
    for seed in 0..count {
        let mut dice = Dice::new(seed);
        let relations = Relations::random(&mut dice);
        let depth = 1 + dice.roll(4);
        let mut plan = random_plan(&mut dice, &relations, depth);
        unique_locals(&mut plan, &mut 0);
        if let Ok(expected) = relations.eval(&plan) {
            f(seed, &relations, plan, expected);
        }
    }
}

#[test]
fn running_once_gives_what_the_plan_means() {
    for_random_plans(4 * PLANS, |seed, relations, plan, expected| {
        for plan in [&plan, &optimize(plan.clone())] {
            let text = || explain_mir(plan, &NoNames);
            match relations.run_once(plan) {
                Ok(rows) => assert_eq!(rows, expected, "seed {seed}:\n{}", text()),
                Err(error) if error.sqlstate == SqlState::OUT_OF_MEMORY => {}
                Err(error) => panic!("{error}, seed {seed}:\n{}", text()),
            }
        }
    });
}

#[test]
fn windows_are_computed_as_they_are_defined() {
    let mut answered = 0;
    for seed in 0..3 * PLANS {
        let mut dice = Dice::new(seed);
        let relations = Relations::random(&mut dice);
        let count = 1 + dice.roll(40);
        let rows = random_constant(&mut dice, count);
        let plan = random_window(&mut dice, rows);
        let expected = relations.eval(&plan);
        answered += u64::from(expected.is_ok());
        let text = || explain_mir(&plan, &NoNames);
        assert_eq!(
            relations.run_once(&plan),
            expected,
            "seed {seed}:\n{}",
            text()
        );
    }
    assert!(answered > 2 * PLANS, "{answered} answers");
}

/// Many floats are summed up in another way.
#[test]
fn sums_of_long_frames_are_what_they_are_defined_to_be() {
    let mut dice = Dice::new(1);
    let relations = Relations::random(&mut dice);
    let rows = random_constant(&mut dice, 900);
    let before = Operand::constant(Datum::Int64(1_050), SqlType::Int64);
    let sum = WindowExpr {
        func: WindowFunc::Aggregate(AggregateFunc::SumFloat64),
        args: vec![Operand::Column(2)],
        frame: Frame {
            units: FrameUnits::Rows,
            start: Bound::Preceding(before),
            end: Bound::CurrentRow,
            exclude: Exclude::CurrentRow,
        },
    };
    let plan = Mir::Window {
        input: Box::new(rows),
        partition_key: vec![],
        order_key: vec![],
        functions: vec![sum],
    };
    assert!(relations.eval(&plan).is_ok_and(|rows| rows.len() > 1_100));
    assert_eq!(relations.run_once(&plan), relations.eval(&plan));
}

#[test]
fn each_rewrite_keeps_the_meaning() {
    for_random_plans(PLANS, |seed, relations, plan, expected| {
        for (name, rewrite) in LOGICAL.iter().chain(FINAL) {
            let after = rewrite(plan.clone());
            compare(
                relations,
                &plan,
                &after,
                &expected,
                &format!("{name}, seed {seed}"),
            );
        }
    });
}

#[test]
fn all_rewrites_together_keep_the_meaning() {
    for_random_plans(PLANS, |seed, relations, plan, expected| {
        let mut after = plan.clone();
        for round in 0..3 {
            for (name, rewrite) in LOGICAL {
                let before = after.clone();
                after = rewrite(after);
                compare(
                    relations,
                    &before,
                    &after,
                    &expected,
                    &format!("{name}, round {round}, seed {seed}"),
                );
            }
        }
        let after = optimize(plan.clone());
        compare(
            relations,
            &plan,
            &after,
            &expected,
            &format!("all, seed {seed}"),
        );
        assert_eq!(
            optimize(plan.clone()),
            after,
            "the same plan twice, seed {seed}"
        );
    });
}

/// Plans that no SQL gives. The plans that lowering makes are tried in `optimize/script/random.rs`.
#[test]
fn rewrites_for_maintained_plans_keep_the_meaning() {
    let mut changed = 0;
    for_random_plans(8 * PLANS, |seed, relations, plan, expected| {
        let at = |level| {
            let maintenance = Maintenance {
                level,
                zone: Zone::Utc,
                rows: &|id| 100_u64.pow(id.0 as u32 % 3),
            };
            optimize_maintained(plan.clone(), &maintenance, || Ok::<(), SqlError>(()))
                .unwrap()
                .mir
        };
        let after = at(Level::NEWEST);
        changed += usize::from(after != at(Level(1)));
        compare(relations, &plan, &after, &expected, &format!("seed {seed}"));
    });
    assert!(changed >= 5, "{changed} plans were changed");
}
