//! What an operator sees is whole, or says what it lacks.

mod client;
