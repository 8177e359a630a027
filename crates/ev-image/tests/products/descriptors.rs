//! What OVF files of other products say about the VM.

use ev_image::ovf::{OvfError, describe, read};
use ev_types::vm::{DiskBus, Firmware, GuestSystem, NicModel};

use crate::{Shop, WITH_B, as_editors_save, drive, memory, ovf};

fn xen(name: &str, value: &str) -> String {
    format!(
        r#"<x:VirtualSystemOtherConfigurationData Name="{name}"><x:Value>{value}</x:Value></x:VirtualSystemOtherConfigurationData>"#
    )
}

#[test]
fn a_plain_export_is_the_same_vm_in_each_form_in_which_editors_save_it() {
    let shop = Shop::new();
    let plain = shop.import_ovf(&ovf(&[]));
    let machine = plain.machine();
    assert_eq!((machine.vcpus, machine.memory_mib, machine.firmware), (2, 512, Firmware::Bios));
    assert_eq!((machine.system, &plain.disks[..]), (GuestSystem::Linux, &["a"][..]));
    assert_eq!(machine.networks, ["Büro & Lager"]);
    let description = plain.description.as_ref().unwrap();
    assert_eq!(description.macs, [Some("00:50:56:00:00:01".to_owned())]);
    assert!(description.notes.len() == 1 && plain.has_note("had SCSI disks"), "{description:?}");
    for bytes in as_editors_save(&ovf(&[])) {
        assert_eq!(shop.write("vm.ovf", bytes).import("vm.ovf").description, plain.description);
    }
}

#[test]
fn the_disks_of_xencenter_are_imported_in_the_order_of_their_devices() {
    let shop = Shop::new();
    shop.sh("qemu-img convert -O vpc -o force_size=on a.raw a.vhd");
    let item = |disk, device| {
        format!(
            "<Item><InstanceID>{disk}</InstanceID><ResourceType>19</ResourceType>\
             <Connection>x,device={device}</Connection></Item>"
        )
    };
    let (old, new) = (drive("", "a", 1), item("b", 1) + &item("a", 0));
    assert_eq!(shop.import_ovf(&ovf(&[WITH_B[0], WITH_B[1], ("a.vmdk", "a.vhd"), (&old, &new)])).disks, ["a", "b"]);
    let made = shop.import_ovf(&ovf(&[("Type>17<", "Type>19<")]));
    assert!(made.disks == ["a"] && !made.has_note("no drive"), "{made:?}");
}

#[test]
fn a_declared_disk_in_no_drive_is_imported_with_a_note() {
    let made = Shop::new().import_ovf(&ovf(&WITH_B));
    assert!(made.disks == ["a", "b"] && made.has_note("disk b was in no drive"), "{made:?}");
}

#[test]
fn windows_is_known_by_each_products_name_for_it() {
    let system = |section: &str| describe(&ovf(&[(r#"ovf:id="96">"#, section)])).unwrap();
    for section in [
        r#"ovf:id="1" vmw:osType="winLonghorn64Guest">"#,
        r#"ovf:id="103">"#,
        r#"ovf:id="102"><Description>Other_64</Description><vbox:OSType>Windows2022_64</vbox:OSType>"#,
        r#"ovf:id="36"><Description>Microsoft Windows Server 2012 R2</Description>"#,
    ] {
        let found = system(section);
        assert!(found.machine.system == GuestSystem::Windows && found.nic_model.is_none(), "{section}");
    }
    for section in [r#"ovf:id="1" vmw:osType="winNetStandardGuest">"#, r#"ovf:id="69">"#] {
        let found = system(section);
        assert_eq!(
            (found.extras.disk_bus, found.nic_model),
            (Some(DiskBus::Ide), Some(NicModel::Realtek)),
            "{section}"
        );
    }
    for section in [r#"ovf:id="1" vmw:osType="darwin19_64Guest">"#, r#"ovf:id="112" vmw:osType="ubuntu64Guest">"#] {
        assert_eq!(system(section).machine.system, GuestSystem::Linux, "{section}");
    }
    assert!(system(r#"ovf:id="1" vmw:osType="otherGuest">"#).notes.concat().contains("--windows"));
}

#[test]
fn uefi_is_known_as_each_product_says_it() {
    let virtualbox = r#"<vbox:Machine><Hardware><Firmware type="EFI"/></Hardware></vbox:Machine>"#;
    let on_xen = xen("HVM_boot_params", "order=cd;firmware=uefi");
    for change in
        [("<!--sections-->", virtualbox), ("<!--sections-->", "<BiosType>2</BiosType>"), ("<!--items-->", &on_xen)]
    {
        assert_eq!(read(&ovf(&[change])).unwrap().firmware, Firmware::Uefi, "{change:?}");
    }
    let bios = xen("HVM_boot_params", "order=cd;firmware=bios");
    assert_eq!(read(&ovf(&[("<!--items-->", &bios)])).unwrap().firmware, Firmware::Bios);
}

#[test]
fn an_appliance_gets_only_its_default_size() {
    let sizes = r#"<DeploymentOptionSection><Configuration ovf:id="small"/>
        <Configuration ovf:id="large" ovf:default="true"/></DeploymentOptionSection>"#;
    let (small, large) = (r#" ovf:configuration="small""#, r#" ovf:configuration="tiny large""#);
    let items = [memory(small, 256), memory(large, 2048), drive(small, "b", 0)].concat();
    let made =
        Shop::new().import_ovf(&ovf(&[WITH_B[0], WITH_B[1], ("<!--before-->", sizes), ("<!--items-->", &items)]));
    assert_eq!((made.machine().memory_mib, &made.disks[..]), (2048, &["a"][..]));
    assert!(
        made.has_note("default size, \"large\", and not: small") && made.has_note("not imported: b.vmdk"),
        "{made:?}"
    );
    let range = memory(r#" ovf:bound="min""#, 128);
    assert_eq!(read(&ovf(&[("<!--first items-->", &range)])).unwrap().memory_mib, 512);
}

#[test]
fn the_disk_to_boot_from_comes_first() {
    let shop = Shop::new();
    let before = drive("", "b", 0);
    let by_address = [WITH_B[0], WITH_B[1], ("<!--items-->", &before)];
    assert_eq!(shop.import_ovf(&ovf(&by_address)).disks, ["b", "a"]);
    let named = ("<!--sections-->", r#"<vmw:BootOrderSection vmw:instanceId="drive-a" vmw:type="disk"/>"#);
    for change in [named, (r#"ovf:diskId="a""#, r#"ovf:diskId="a" ovf:boot="true""#)] {
        assert_eq!(shop.import_ovf(&ovf(&[&by_address[..], &[change]].concat())).disks, ["a", "b"]);
    }
}

#[test]
fn the_controller_follows_the_descriptor_and_the_system() {
    const WINDOWS: (&str, &str) = (r#"ovf:id="96">"#, r#"ovf:id="103">"#);
    let on = |kind: &str, more: &[(&str, &str)]| {
        let found = describe(&ovf(&[&[("6</rasd:ResourceType>", kind)], more].concat())).unwrap();
        (found.extras.disk_bus, found.notes.concat().contains("needs that driver"))
    };
    let kind =
        |number, name| format!("{number}</rasd:ResourceType><rasd:ResourceSubType>{name}</rasd:ResourceSubType>");
    for more in [&[][..], &[WINDOWS]] {
        assert_eq!(on(&kind(5, "PIIX4"), more), (Some(DiskBus::Ide), false));
        assert_eq!(on(&kind(20, "AHCI"), more), (Some(DiskBus::Sata), false));
        assert_eq!(on(&kind(6, "virtio"), more), (Some(DiskBus::Virtio), false));
        for other in [kind(6, "lsilogicsas"), kind(20, "VirtioSCSI"), kind(20, "vmware.nvme.controller")] {
            assert_eq!(on(&other, more), (Some(DiskBus::Sata), true), "{other}");
        }
    }
    let (none, of_xen) = (kind(0, ""), xen("HVM_boot_policy", "BIOS order"));
    assert_eq!(on(&none, &[]), (None, false));
    assert_eq!(on(&none, &[("<!--items-->", &of_xen)]), (Some(DiskBus::Virtio), true));
    assert_eq!(on(&none, &[("<!--items-->", &of_xen), WINDOWS]), (Some(DiskBus::Ide), false));

    let secure = r#"<vmw:Config vmw:key="firmware" vmw:value="efi"/><vmw:Config vmw:key="uefi.secureBoot.enabled" vmw:value="true"/>"#;
    assert_eq!(on(&kind(5, "PIIX4"), &[("<!--items-->", secure)]), (Some(DiskBus::Sata), true));
    assert!(describe(&ovf(&[("<!--items-->", secure)])).unwrap().extras.secure_boot);
}

#[test]
fn a_note_names_each_part_that_the_vm_does_not_get() {
    let item = |kind, rest: &str| format!("<Item><rasd:ResourceType>{kind}</rasd:ResourceType>{rest}</Item>");
    let items = [
        item(15, "<rasd:HostResource>ovf:/file/cd</rasd:HostResource>"),
        item(1, "<rasd:ResourceSubType>vmware.vtpm</rasd:ResourceSubType>"),
        item(35, ""),
        item(1, "<rasd:ElementName>Dongle</rasd:ElementName>"),
        r#"<vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="true"/>"#.to_owned(),
    ];
    let files = r#"<File ovf:id="cd" ovf:href="setup.iso"/><File ovf:id="n" ovf:href="till.nvram"/>"#;
    let product = r#"<ProductSection ovf:class="net"><Property ovf:key="ip"/></ProductSection><EulaSection/>"#;
    let changes = [("<!--items-->", &*items.concat()), ("<!--files-->", files), ("<!--sections-->", product)];
    let made = Shop::new().import_ovf(&ovf(&changes));
    for words in [
        "CDs, which you can insert later: setup.iso",
        "TPM",
        "Dongle, sound card",
        "Secure Boot",
        "till.nvram",
        "net.ip",
        "licence",
    ] {
        assert!(made.has_note(words), "{words}: {made:?}");
    }
}

#[test]
fn a_disk_gets_its_declared_capacity_and_never_less_than_its_image() {
    let shop = Shop::new();
    for (capacity, bytes) in [("8388608", 8 << 20), ("1024", 4 << 20)] {
        let made = shop.import_ovf(&ovf(&[("4194304", capacity)]));
        assert_eq!((made.machine().disks[0].size_bytes, &made.disks[..]), (bytes, &["a"][..]));
    }
}

#[test]
fn other_valid_forms_of_one_vm_are_read() {
    let plain = read(&ovf(&[])).unwrap();
    let forms: [&[(&str, &str)]; 5] = [
        &[("<!--before-->", "<VirtualSystemCollection>"), ("<!--after-->", "</VirtualSystemCollection>")],
        &[(r#"ovf:diskId="a""#, r#"ovf:diskId="a" ovf:parentRef="""#), ("byte * 2^20", "MB")],
        &[("<File ", r#"<File ovf:id="x" ovf:href="x"/><ovf:File "#)],
        &[
            ("<DiskSection>", r#"<Section xsi:type="ovf:DiskSection_Type">"#),
            ("</DiskSection>", "</Section>"),
            ("<VirtualSystem ", r#"<Content xsi:type="ovf:VirtualSystem_Type" "#),
            ("</VirtualSystem>", "</Content>"),
            ("InstanceID", "InstanceId"),
        ],
        &[
            (r#""4194304""#, r#""${mib}" ovf:capacityAllocationUnits="byte*2^20""#),
            ("<!--sections-->", r#"<ProductSection><Property ovf:key="mib" ovf:value="4"/></ProductSection>"#),
        ],
    ];
    for changes in forms {
        assert_eq!(read(&ovf(changes)).as_ref(), Ok(&plain), "{changes:?}");
    }
    let deep = "<a>".repeat(1000) + &"</a>".repeat(1000);
    assert!(
        matches!(read(&ovf(&[("<!--after-->", &deep)])), Err(OvfError::NotUnderstood(why)) if why.contains("nested"))
    );
}

#[test]
fn unused_patterns_are_no_disks_and_a_person_chooses_among_the_sizes() {
    let describe = |size| ev_image::ovf::describe_size(include_str!("sizes-to-choose-from.ovf"), size);
    let mib = |size| describe(size).unwrap().machine.disks.iter().map(|disk| disk.size_bytes >> 20).collect::<Vec<_>>();
    assert_eq!((mib(None), mib(Some(" Large"))), (vec![16, 32, 32], vec![160, 320, 320]));
    assert!(describe(None).unwrap().notes.concat().contains("and not: large"));
    assert!(describe(Some("huge")).unwrap_err().to_string().ends_with("small, large"));
}
