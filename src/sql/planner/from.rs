//! Plans what stands in `FROM`: topics, subqueries and windows.

use sqlparser::ast::{self, Cte, Expr as Ast, TableFactor};
use sqlparser::tokenizer::Location;

use super::bind::Binder;
use super::relation::{Relation, Table, Window, named};
use super::{FLINK, Planned, Planner, refuse, topic_name};
use crate::expr::{Expr, Leaf};
use crate::plan::{Column, Label, Operator, Windows};
use crate::values::{Value, edition, time};

/// Each window of a row is work for every row.
const WINDOWS_A_ROW_MAX: i64 = 1000;

impl Planner {
    pub(super) fn from(
        &mut self,
        from: &[ast::TableWithJoins],
        ctes: &[&Cte],
        at: Location,
    ) -> Planned<Relation> {
        let Some(first) = from.first() else {
            let stage = self.add_stage(Operator::Nothing, at)?;
            return Ok(Relation {
                stage,
                ..Relation::default()
            });
        };
        let mut relation = self.factor(&first.relation, ctes, at)?;
        for (index, tables) in from.iter().enumerate() {
            let at = place(&tables.relation).unwrap_or(at);
            if index > 0 && !self.unnest(&mut relation, &tables.relation, at)? {
                return refuse(
                    at,
                    "a comma joins every row with every other; write JOIN ... ON \
                     with a key and a bound of time",
                );
            }
            for join in &tables.joins {
                let at = place(&join.relation).unwrap_or(at);
                if join.join_operator == ast::JoinOperator::CrossJoin(ast::JoinConstraint::None)
                    && self.unnest(&mut relation, &join.relation, at)?
                {
                    continue;
                }
                let right = self.factor(&join.relation, ctes, at)?;
                relation = self.join(relation, right, join, at)?;
            }
        }
        Ok(relation)
    }

    fn factor(&mut self, factor: &TableFactor, ctes: &[&Cte], at: Location) -> Planned<Relation> {
        let at = place(factor).unwrap_or(at);
        let (mut relation, alias) = match factor {
            TableFactor::Table {
                name,
                alias,
                args,
                version: None,
                sample: None,
                with_ordinality: false,
                ..
            } => {
                let name = topic_name(name)?.0;
                match args {
                    Some(_) if name.eq_ignore_ascii_case("unnest") => {
                        return refuse(at, super::unnest::USAGE);
                    }
                    Some(args) => (self.windows(&name, &args.args, ctes, at)?, alias),
                    None => (self.table(&name, ctes, at)?, alias),
                }
            }
            TableFactor::Derived {
                lateral: false,
                subquery,
                alias,
                sample: None,
            } => (self.query(subquery, ctes)?, alias),
            _ => {
                return refuse(
                    at,
                    format!(
                        "FROM takes a topic, a subquery, TUMBLE, HOP or SESSION; for \
                         anything else, {FLINK}"
                    ),
                );
            }
        };
        if let Some(alias) = alias {
            rename(&mut relation, alias)?;
        }
        Ok(relation)
    }

    /// A query of `WITH`, or else a topic.
    fn table(&mut self, name: &str, ctes: &[&Cte], at: Location) -> Planned<Relation> {
        let is_it = |cte: &&Cte| cte.alias.name.value.eq_ignore_ascii_case(name);
        if let Some(index) = ctes.iter().rposition(is_it) {
            let mut relation = self.query(&ctes[index].query, &ctes[..index])?;
            rename(&mut relation, &ctes[index].alias)?;
            return Ok(relation);
        }
        let hidden = [
            ("_key", Leaf::Key),
            ("_value", Leaf::RawValue),
            ("_timestamp", Leaf::Timestamp),
            ("_headers", Leaf::Headers),
            ("_partition", Leaf::Partition),
            ("_offset", Leaf::Offset),
        ];
        let message = edition::is_faithful().then_some(("_message_type", Leaf::MessageType));
        let table = Table {
            alias: name.to_owned(),
            columns: vec![Column {
                label: Label::Star(Vec::new()),
                expr: Expr::Leaf(Leaf::Object),
            }],
            hidden: hidden
                .into_iter()
                .chain(message)
                .map(|(name, leaf)| named(name, Expr::Leaf(leaf)))
                .collect(),
        };
        let stage = self.add_stage(Operator::Read(name.to_owned()), at)?;
        Ok(Relation {
            stage,
            tables: vec![table],
            ..Relation::default()
        })
    }

    fn windows(
        &mut self,
        name: &str,
        args: &[ast::FunctionArg],
        ctes: &[&Cte],
        at: Location,
    ) -> Planned<Relation> {
        let kind = name.to_ascii_uppercase();
        let args = Binder::new(&Relation::default(), &mut self.nodes, at).plain(args)?;
        let (("TUMBLE" | "SESSION", [source, time, lengths @ ..], 3)
        | ("HOP", [source, time, lengths @ ..], 4)) = (kind.as_str(), &args[..], args.len())
        else {
            return refuse(
                at,
                "write TUMBLE(topic, time, size), HOP(topic, time, slide, size) or \
                 SESSION(topic, time, gap), with lengths such as INTERVAL '1 minute'",
            );
        };
        let mut relation = match source {
            Ast::Identifier(name) => self.table(&name.value, ctes, at)?,
            Ast::CompoundIdentifier(names) => {
                self.table(&topic_name(&names.clone().into())?.0, ctes, at)?
            }
            Ast::Subquery(query) => self.query(query, ctes)?,
            _ => {
                return refuse(
                    at,
                    format!(
                        "{kind} first takes a topic, or a subquery in parentheses; a \
                         topic with - needs double quotes"
                    ),
                );
            }
        };
        let mut binder = Binder::new(&relation, &mut self.nodes, at);
        let time = binder.bind(time)?;
        let time_at = binder.at;
        let (slide, size) = slide_and_size(&mut binder, lengths, at)?;
        self.timing(&relation, time.clone(), time_at)?;
        let stage = &mut self.stages[relation.stage];
        if stage.windows.is_some() {
            return refuse(at, "these rows already have windows; aggregate them first");
        }
        let is_session = kind == "SESSION";
        if !is_session {
            stage.windows = Some(Windows {
                time: time.clone(),
                size,
                slide,
            });
        }
        let start = Expr::Leaf(Leaf::WindowStart);
        let end = Expr::Leaf(Leaf::WindowEnd);
        let bounds = [
            named("window_start", start.clone()),
            named("window_end", end.clone()),
        ];
        let columns = &mut relation.tables[0].columns;
        columns.retain(|column| bounds.iter().all(|bound| bound.label != column.label));
        columns.extend(bounds);
        let starts = vec![start];
        let ends = vec![end];
        relation.window = Some(Window {
            starts,
            ends,
            length: size,
            is_session,
            time: Some(time),
        });
        Ok(relation)
    }
}

/// `lengths` has both, or one that is both.
fn slide_and_size(binder: &mut Binder<'_>, lengths: &[&Ast], at: Location) -> Planned<(i64, i64)> {
    let lengths = lengths.iter().map(|ast| match binder.constant(ast)? {
        Value::Interval(length @ 1..=time::DURATION_MAX) => Ok(length),
        _ => refuse(
            binder.at,
            "write a positive length of up to 100 years, such as INTERVAL '1 minute'",
        ),
    });
    let lengths = lengths.collect::<Planned<Vec<i64>>>()?;
    let slide = lengths[0];
    let size = lengths[lengths.len() - 1];
    if slide > size || size / slide > WINDOWS_A_ROW_MAX {
        return refuse(
            at,
            format!(
                "HOP takes the slide and then the size, which must be 1 to \
                 {WINDOWS_A_ROW_MAX} slides"
            ),
        );
    }
    Ok((slide, size))
}

fn rename(relation: &mut Relation, alias: &ast::TableAlias) -> Planned<()> {
    if !alias.columns.is_empty() {
        return refuse(
            alias.name.span.start,
            "an alias cannot list columns; name them with AS in the select list",
        );
    }
    relation.tables[0].alias.clone_from(&alias.name.value);
    Ok(())
}

fn place(factor: &TableFactor) -> Option<Location> {
    match factor {
        TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
            topic_name(name).ok().map(|(_, at)| at)
        }
        TableFactor::Derived { subquery, .. } => {
            Some(subquery.body.as_select()?.select_token.0.span.start)
        }
        TableFactor::UNNEST { array_exprs, .. } => super::bind::locate(array_exprs.first()?),
        _ => None,
    }
}
