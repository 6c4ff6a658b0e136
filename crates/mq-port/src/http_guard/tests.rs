//! Which heads of requests the guard lets pass.

use super::{HttpGuard, HttpOptions, HttpRefusal, Protection};
use http::{Request, Version};

const OURS: (&str, &str) = ("host", "127.0.0.1:9650");
const ALLOWED: &str = "https://app.example.org";

fn guard() -> HttpGuard {
    let hosts =
        ["MQ1.example.org", "rooted.example.org.", "*.brokers.example.org"].map(str::to_owned).to_vec();
    HttpGuard::new("test", HttpOptions { allowed_origins: vec![ALLOWED.to_owned()], hosts })
}

fn request(method: &str, headers: &[(&str, &str)]) -> Request<()> {
    let builder = Request::builder().method(method).uri("/");
    headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, *value)).body(()).unwrap()
}

fn check(method: &str, headers: &[(&str, &str)]) -> Result<(), HttpRefusal> {
    guard().check(&request(method, headers), Protection::None)
}

#[test]
fn a_page_of_another_origin_is_refused_with_every_method_and_every_protection() {
    let others = [
        "https://pages.example",
        "http://127.0.0.1:3000",
        "http://127.0.0.1",
        "http://localhost:9650",
        "http://app.example.org",
        "https://app.example.org:8443",
        "https://app.example.org.pages.example",
        "chrome-extension://abc",
    ];
    for method in ["GET", "HEAD", "OPTIONS", "POST", "PUT"] {
        for origin in others {
            // Browsers send `Sec-Fetch-Site` only over TLS and to loopback addresses.
            for site in [None, Some("cross-site"), Some("same-site")] {
                let mut headers = vec![OURS, ("origin", origin)];
                headers.extend(site.map(|site| ("sec-fetch-site", site)));
                for protection in [Protection::None, Protection::Login, Protection::Tls] {
                    let checked = guard().check(&request(method, &headers), protection);
                    assert_eq!(checked, Err(HttpRefusal::Origin(origin.to_owned())), "{method} {headers:?}");
                }
            }
        }
    }
}

#[test]
fn a_page_that_hides_its_origin_is_refused_but_a_link_passes() {
    let (cross_site, navigate) = (("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate"));
    let hidden = Err(HttpRefusal::HiddenOrigin);
    assert_eq!(check("POST", &[OURS, ("origin", "null")]), hidden);
    assert_eq!(check("POST", &[("host", "null"), ("origin", "null")]), hidden);
    assert_eq!(check("GET", &[OURS, cross_site, ("sec-fetch-mode", "no-cors")]), hidden);
    assert_eq!(check("POST", &[OURS, cross_site, navigate]), hidden, "a form is no link");
    assert_eq!(check("GET", &[OURS, cross_site, navigate]), Ok(()));
}

#[test]
fn programs_and_pages_of_our_own_or_an_allowed_origin_pass() {
    let cases: [&[(&str, &str)]; 8] = [
        &[],
        &[OURS],
        &[OURS, ("sec-fetch-mode", "cors")], // Node's fetch()
        &[OURS, ("sec-fetch-site", "none")], // typed into the address bar
        &[OURS, ("origin", "http://127.0.0.1:9650")],
        &[("host", "[::1]:9650"), ("origin", "http://[::1]:9650")],
        &[OURS, ("origin", "https://proxy.example.org"), ("sec-fetch-site", "same-origin")],
        &[OURS, ("origin", ALLOWED), ("sec-fetch-site", "cross-site")],
    ];
    for headers in cases {
        for method in ["GET", "OPTIONS", "POST"] {
            assert_eq!(check(method, headers), Ok(()), "{method} {headers:?}");
        }
    }
}

#[test]
fn hosts_that_no_web_site_can_own_pass() {
    let hosts = "127.0.0.1 10.1.2.3:9652 [::1] [::1]:9652 ::1 [fe80::1%25eth0]:9652 [::ffff:10.0.0.1]:1 localhost \
                 LocalHost:9652 localhost.:9652 mq.localhost mq1:9652 project_mq-1 mq1: host.docker.internal:9652 \
                 mq.default.svc mq-1.mq-brokers.default.svc.cluster.local.:9652 mq1.example.org Mq1.Example.Org.:80 \
                 rooted.example.org a.brokers.example.org a.b.brokers.example.org:1";
    for host in hosts.split(' ').chain([""]) {
        assert_eq!(check("GET", &[("host", host)]), Ok(()), "{host}");
    }
}

#[test]
fn hosts_that_a_web_site_can_own_are_refused_though_the_origin_is_the_same() {
    let hosts = "pages.example pages.example:9652 PAGES.example. example. 127.0.0.1.pages.example:1 localhost.example \
                 mq.internal.example pages.notinternal pages.local mq.svc.. xmq1.example.org a.mq1.example.org \
                 mq1.example.org.example brokers.example.org xbrokers.example.org pages.example@127.0.0.1 \
                 pages.example:x.internal [pages.example] app.example.org";
    for host in hosts.split(' ') {
        let origin = format!("http://{host}");
        let headers = [("host", host), ("origin", &origin), ("sec-fetch-site", "same-origin")];
        assert_eq!(check("POST", &headers), Err(HttpRefusal::Host(host.to_owned())));
        assert_eq!(check("GET", &headers[..1]), Err(HttpRefusal::Host(host.to_owned())));
    }
}

#[test]
fn every_place_that_names_a_host_is_checked() {
    let refused = Err(HttpRefusal::Host("pages.example".to_owned()));
    assert_eq!(check("GET", &[OURS, ("host", "pages.example")]), refused);
    let mut absolute = request("GET", &[OURS]);
    *absolute.uri_mut() = "http://pages.example/metrics".parse().unwrap();
    assert_eq!(guard().check(&absolute, Protection::None), refused);
}

#[test]
fn any_host_passes_with_tls_with_enforced_rules_and_over_http_2() {
    let mut request = request("POST", &[("host", "mq.example.com")]);
    assert_eq!(guard().check(&request, Protection::Tls), Ok(()));
    assert_eq!(guard().check(&request, Protection::Login), Ok(()));
    *request.version_mut() = Version::HTTP_10;
    assert!(guard().check(&request, Protection::None).is_err());
    *request.version_mut() = Version::HTTP_2;
    assert_eq!(guard().check(&request, Protection::None), Ok(()));
}

#[test]
fn a_refusal_is_short_plain_text() {
    let origin = format!("<script>\t{}", "x".repeat(10_000));
    let response = check("POST", &[OURS, ("origin", &origin)]).unwrap_err().response();
    assert_eq!(response.status(), 403);
    assert_eq!(response.headers()["content-type"], "text/plain; charset=utf-8");
    assert!(response.body().len() < 500 && response.body().contains("<script>\\t"), "{}", response.body());
}
