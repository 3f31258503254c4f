//! Tests of how the simulator reads the advice in a pod's status.

use setstone_simulator::disaster::{Advice, parse};
use setstone_types::identity::ClusterId;

#[test]
fn the_command_is_found_in_what_a_pod_says() {
    let says = |text: &str| parse(&format!("{{\"wait\":\"… `kubectl exec stone-1 -- {text}` makes …\"}}"));
    let advice = Advice { survivor: 1, cluster: ClusterId(0xabc), gone: Vec::new() };
    assert_eq!(says("setstone recover --cluster abc --yes"), Some(advice.clone()));
    let gone = vec!["stone-0".to_owned(), "stone-2".to_owned()];
    let text = "setstone recover --cluster abc --gone stone-0 --gone stone-2 --yes";
    assert_eq!(says(text), Some(Advice { gone, ..advice }));
    assert_eq!(says("setstone bootstrap --yes"), None);
}
