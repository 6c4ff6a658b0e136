//! The example of RFC 7677, and challenges that a client must not answer.

use super::{Hash, Scram};

const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const CHALLENGE: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

#[test]
fn the_proof_and_the_signature_are_those_of_the_rfc() {
    let scram = Scram::new(Hash::sha256(), "user", NONCE.to_owned());
    assert_eq!(scram.first_message(), format!("n,,n=user,r={NONCE}"));
    let proof = scram.prove("pencil", CHALLENGE).expect("it is well formed");
    assert!(proof.message.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{}", proof.message);
    assert!(proof.is_confirmed_by("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    assert!(!proof.is_confirmed_by("v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    assert!(!proof.is_confirmed_by(""));
}

#[test]
fn a_foreign_nonce_and_too_few_or_too_many_iterations_get_no_proof() {
    let scram = Scram::new(Hash::sha512(), "a=b,c", NONCE.to_owned());
    assert!(scram.first_message().starts_with("n,,n=a=3Db=2Cc,r="));
    for (from, to) in [("r=rO", "r=xO"), ("i=4096", "i=1"), ("i=4096", "i=4000000000"), (",s=", ",t=")] {
        assert!(scram.prove("pencil", &CHALLENGE.replace(from, to)).is_none(), "{to}");
    }
}
