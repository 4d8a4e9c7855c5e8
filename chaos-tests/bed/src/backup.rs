//! `codis-admin backup` and its targets.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::SystemTime;

use codis_cluster::process::{Plan, Process};
use serde_json::Value;

use crate::plain::Server;
use crate::product::{Dashboard, HALVES, Product, neighbour, until};
use crate::tool::stdout;

/// A target, with the variables that it needs.
#[derive(Clone)]
pub struct Target {
    pub name: String,
    pub env: Vec<(String, String)>,
    /// For temporary files and logs.
    pub scratch: PathBuf,
}

impl Target {
    pub fn folder(product: &Product) -> Self {
        let scratch = product.bed.path("scratch");
        std::fs::create_dir_all(&scratch).unwrap();
        Self {
            name: product.bed.path("backups").display().to_string(),
            env: vec![("TMPDIR".to_owned(), scratch.display().to_string())],
            scratch,
        }
    }

    /// `line` has the verb and the flags.
    pub fn plan(&self, board: &Dashboard, line: &str) -> Plan {
        let (verb, flags) = line.split_once(' ').unwrap_or((line, ""));
        let words = ["backup", verb, &self.name, "--dashboard", &board.addr];
        Plan {
            program: neighbour("codis-admin"),
            args: words
                .into_iter()
                .chain(flags.split_whitespace())
                .map(str::to_owned)
                .collect(),
            dir: self.scratch.clone(),
            env: self.env.clone(),
            log: self.scratch.join(format!("{verb}.log")),
        }
    }

    pub fn run(&self, board: &Dashboard, line: &str) -> Output {
        let plan = self.plan(board, line);
        Command::new(plan.program)
            .args(plan.args)
            .envs(plan.env)
            .output()
            .unwrap()
    }

    pub fn json(&self, board: &Dashboard, line: &str) -> Value {
        serde_json::from_str(&stdout(&self.run(board, &format!("{line} --output=json")))).unwrap()
    }

    pub fn spawn(&self, board: &Dashboard, line: &str) -> Process {
        self.plan(board, line).start().unwrap()
    }

    /// Returns the first and the last millisecond of each time that a follower has saved.
    pub fn spans(&self, board: &Dashboard) -> Vec<(i64, i64)> {
        let listed = self.run(board, "list --output=json").stdout;
        let listed: Vec<Value> = serde_json::from_slice(&listed).unwrap_or_default();
        let followed = listed.iter().filter(|it| it["followed"] == true);
        let spans = followed.flat_map(|it| it["spans"].as_array().unwrap());
        spans
            .map(|it| {
                (
                    it["from_ms"].as_i64().unwrap(),
                    it["to_ms"].as_i64().unwrap(),
                )
            })
            .collect()
    }

    /// Waits until a follower has saved a later time, and returns that.
    pub async fn until_saved(&self, board: &Dashboard) -> i64 {
        let (now, mut end) = (now_ms(), 0);
        until("the follower has saved this time", async || {
            tokio::time::sleep(std::time::Duration::from_millis(300)).await;
            let ends = self.spans(board).into_iter().map(|it| it.1);
            // A clock may have been ahead.
            end = ends.filter(|it| *it <= now_ms()).max().unwrap_or(0);
            end > now
        })
        .await;
        end
    }
}

pub fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap()
        .as_millis()
        .try_into()
        .unwrap()
}

pub fn at(time_ms: i64) -> String {
    format!("--time={}.{:03}", time_ms / 1000, time_ms % 1000)
}

/// Returns a product with these masters, and nothing else.
pub async fn product_of(masters: &[&Server]) -> Product {
    let builder = Product::groups(&[]).masters(masters.iter().map(|it| it.addr()));
    let slots = [(0..=1023, 1)];
    let slots = if masters.len() == 2 {
        &HALVES[..]
    } else {
        &slots
    };
    builder.slots(slots).without_sentinels().start().await
}
