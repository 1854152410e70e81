//! Runs SQL queries as transactional members of groups.
