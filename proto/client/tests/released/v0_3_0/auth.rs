// Generated for a release. Never edit it: see ../main.rs.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_auth::Mechanism;
use streambus_auth::scram::Hash;

fn matches_0(it: Hash) { match it { Hash::Sha256 | Hash::Sha512 => {} } }
fn traits_1(it: Hash) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_2() { let _: [Hash; 2] = <Hash>::ALL; }
fn from_code_3(code: i8) -> Option<Hash> { <Hash>::from_code(code) }
fn code_4(it: Hash) -> i8 { <Hash>::code(it) }
fn bytes_5(it: Hash) -> usize { <Hash>::bytes(it) }
fn sign_6(it: Hash, key: &[u8], message: &[u8]) -> Vec<u8> { <Hash>::sign(it, key, message) }
fn salted_7(it: Hash, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> { <Hash>::salted(it, password, salt, iterations) }
fn Scram_8(field0: Hash) -> Mechanism { Mechanism::Scram(field0) }
fn matches_9(it: Mechanism) { match it { Mechanism::Plain | Mechanism::Scram { .. } | Mechanism::OAuthBearer => {} } }
fn traits_10(it: Mechanism) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
const fn ALL_11() { let _: [Mechanism; 4] = <Mechanism>::ALL; }
fn name_12(it: Mechanism) -> &'static str { <Mechanism>::name(it) }
fn from_name_13(name: &str) -> Option<Mechanism> { <Mechanism>::from_name(name) }
