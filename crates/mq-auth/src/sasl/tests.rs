//! SCRAM byte for byte, against the example of RFC 7677.

use super::*;
use crate::password::Password;
use mq_model::access::{Access, PasswordKeys, User};
use std::sync::Arc;

#[tokio::test]
async fn the_exchange_of_rfc_7677_gives_its_messages() {
    let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let sha256 = Hash::Sha256.derive(&Password(b"pencil".to_vec()), &salt, 4_096);
    let user = User { password: Some(PasswordKeys { sha256, ..Default::default() }), ..User::default() };
    let authority = Authority::new(Default::default()).unwrap();
    authority.set_access(&Arc::new(Access {
        users: [("user".to_owned(), user)].into_iter().collect(),
        ..Access::default()
    }));
    let client = Session::anonymous(([127, 0, 0, 1], 9).into(), "test");

    let (first, own_nonce) = ("n,,n=user,r=rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let (challenge, scram) =
        Scram::begin(&authority.policy.load(), &client, Hash::Sha256, first, own_nonce).unwrap();
    let nonce = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    assert_eq!(challenge, format!("{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"));

    let second = format!("c=biws,{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let (session, last) = scram.finish(&authority, second.as_bytes()).await;
    assert_eq!((session.user(), last.as_str()), ("user", "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
}
