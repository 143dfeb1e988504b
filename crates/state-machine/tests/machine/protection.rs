//! Signing keys and the settings that use them, in a cluster that is being upgraded.

use handfast_access as access;
use handfast_protocol::{EncodedKey, QueueName, Settings, UserName};
use handfast_queue::leader;
use handfast_queue::limits::PROTECTION_LEVEL;
use handfast_state_machine::Request;

use crate::rights::add;
use crate::world::{World, queue};

#[test]
fn p64_protection_waits_until_every_member_can_enforce_it() {
    let (user, key) = (UserName::new("shop").unwrap(), EncodedKey::from_point(&[4; 65]).unwrap());
    let set = |name, value: &str| {
        let changes = Settings::new().set(name, value).unwrap();
        Request::Queue(leader::Request::SetQueue { name: queue("orders"), changes })
    };
    for level in [PROTECTION_LEVEL - 1, PROTECTION_LEVEL] {
        let mut world = World::at_level(level);
        world.create("orders");
        add(&mut world, "shop");
        let register = Request::Access(access::Request::AddSigningKey { user: user.clone(), key });
        for request in [register, set("require", "signed"), set("recipient", &key.to_string())] {
            let needs_level = world.get(request).err().map(|refusal| refusal.to_string().contains("feature level"));
            assert_eq!(needs_level, (level < PROTECTION_LEVEL).then_some(true));
        }
    }
}

/// Any user may create one, and an older member could not read these settings in its command.
#[test]
fn p64_a_temporary_queue_takes_none_of_the_newer_settings() {
    let key = EncodedKey::from_point(&[4; 65]).unwrap().to_string();
    let mut world = World::at_level(PROTECTION_LEVEL - 1);
    for (setting, value) in [("audit", "refused"), ("require", "signed"), ("recipient", key.as_str())] {
        let (name, changes) = (QueueName::temporary(1), Settings::new().set(setting, value).unwrap());
        let refusal = world.queues(leader::Request::CreateTemporaryQueue { name, changes }).unwrap_err();
        assert!(refusal.to_string().contains("create an ordinary queue"), "{setting}: {refusal}");
    }
}
