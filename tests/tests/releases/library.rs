//! A program that a customer built on `qb-model`: a moved item without a re-export breaks its build.

#[path = "../../releases/0.3.0/library.rs"]
mod headquarters;
#[path = "../../releases/0.1.0/library.rs"]
mod office;
#[path = "../../releases/0.2.0/library.rs"]
mod planner;

#[test]
fn a_program_on_the_library_of_the_first_release_works() {
    office::main().expect("it signs, reads and verifies");
}

#[test]
fn a_program_on_the_library_of_0_2_works() {
    planner::main().expect("it signs and verifies standing orders");
}

#[test]
fn a_program_on_the_library_of_0_3_works() {
    headquarters::main().expect("it keeps a fleet's log, and verifies passkeys and logins");
}
