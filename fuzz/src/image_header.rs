//! What Evenkeel itself reads of a disk image, before `qemu-img` sees it.

use ev_image::{Format, HEAD_BYTES, Source, check_beginning, check_headers};

pub fn run(input: &[u8]) -> bool {
    let head = &input[..input.len().min(HEAD_BYTES)];
    let begins_well = check_beginning(head, u64::try_from(input.len()).ok()).is_ok();
    let file = crate::file_with(input);
    let source = Source::from(file.path());
    for named in [Format::Qcow2, Format::Vmdk, Format::Vhd, Format::Vhdx] {
        let _ = check_headers(&source, Some(named));
    }
    check_headers(&source, None).is_ok_and(|format| format != Format::Raw) && begins_well
}

/// A qcow2 image with clusters of 512 bytes, one of which has data. Then the beginnings of the other formats.
pub fn seeds() -> Vec<Vec<u8>> {
    let with = |fields: &[(usize, &[u8])]| {
        let mut image = vec![0; 3072];
        for (at, bytes) in fields {
            image[*at..at + bytes.len()].copy_from_slice(bytes);
        }
        image
    };
    let [size, first_table, counts, block, second_table, data] =
        [32_768_u64, 512, 1024, 1536, 2048, 2560].map(u64::to_be_bytes);
    let qcow2 = with(&[
        (0, b"QFI\xfb\0\0\0\x03"),
        (23, &[9]),
        (24, &size),
        (39, &[1]),
        (40, &first_table),
        (48, &counts),
        (59, &[1]),
        (99, &[4, 0, 0, 0, 104]),
        (512, &second_table),
        (1024, &block),
        (1536, &[0, 1, 0, 1, 0, 1, 0, 1, 0, 1, 0, 1]),
        (2048, &data),
    ]);
    let vmdk = with(&[
        (0, b"KDMV\x01"),
        (12, &[64]),
        (20, &[8]),
        (28, &[1]),
        (36, &[1]),
        (44, &[128]),
        (56, &[2]),
        (512, b"# Disk DescriptorFile\n"),
        (1024, &[3]),
    ]);
    vec![
        qcow2,
        vmdk,
        with(&[(0, b"conectix"), (63, &[3]), (2560, b"conectix"), (2623, &[3])]),
        with(&[(0, b"vhdxfile")]),
    ]
}
