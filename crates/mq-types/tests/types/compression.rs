//! Edge cases of the codecs: the framings of other libraries, truncated data, and wrong lengths.

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use mq_types::Compression;
use mq_types::compression::CapExceeded;
use std::io::{self, BufRead, Read, Write};

fn decompress(compression: Compression, data: &[u8], cap_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    compression.decompress(data, cap_bytes)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn hits_cap(outcome: io::Result<Vec<u8>>) -> bool {
    outcome.is_err_and(|error| error.downcast::<CapExceeded>().is_ok())
}

fn words(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| b"the quick brown fox "[at % 20] ^ (at / 999) as u8).collect()
}

/// Blocks as java-snappy writes them.
fn xerial(blocks: &[&[u8]]) -> Vec<u8> {
    let mut data = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for block in blocks {
        let compressed = Compression::Snappy.compress(block).unwrap();
        data.extend_from_slice(&(compressed.len() as i32).to_be_bytes());
        data.extend_from_slice(&compressed);
    }
    data
}

fn lz4_frame(info: FrameInfo, content: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn every_codec_decompresses_what_it_has_compressed() {
    for size in [0, 1, 100, 70_000, 5_000_000] {
        let words = words(size);
        for compression in Compression::ALL {
            let data = compression.compress(&words).unwrap();
            assert!(
                decompress(compression, &data, size as u64).unwrap() == words,
                "{compression}, {size} bytes"
            );
        }
    }
}

#[test]
fn the_cap_limits_the_decompressed_size() {
    let words = words(100_000);
    for compression in Compression::ALL {
        let data = compression.compress(&words).unwrap();
        assert!(hits_cap(decompress(compression, &data, 99_999)), "{compression}");
        assert!(hits_cap(decompress(compression, &data, 0)), "{compression}");
    }
}

#[test]
fn truncated_data_is_an_error() {
    let words = words(3_000);
    for compression in &Compression::ALL[1..] {
        let data = compression.compress(&words).unwrap();
        for end in 1..data.len() {
            assert!(decompress(*compression, &data[..end], 1 << 20).is_err(), "{compression} cut at {end}");
        }
    }
}

#[test]
fn xerial_snappy_is_decompressed_block_by_block() {
    let words = words(100_000);
    let blocks: Vec<&[u8]> = words.chunks(32 * 1024).collect();
    let data = xerial(&blocks);
    assert_eq!(decompress(Compression::Snappy, &data, 100_000).unwrap(), words);
    assert!(hits_cap(decompress(Compression::Snappy, &data, 99_999)));
    assert_eq!(decompress(Compression::Snappy, &xerial(&[b"a", b"", b"b"]), 2).unwrap(), b"ab");
    let block_ends = [16, 16 + 4 + Compression::Snappy.compress(blocks[0]).unwrap().len()];
    for end in (17..data.len()).step_by(97).filter(|end| !block_ends.contains(end)) {
        let cut = decompress(Compression::Snappy, &data[..end], 100_000);
        assert!(cut.is_err() || cut.is_ok_and(|bytes| bytes.len() % (32 * 1024) == 0), "cut at {end}");
    }
}

#[test]
fn a_snappy_length_is_checked_before_memory_is_allocated() {
    // The data claims a length of 4 GiB - 1 and ends.
    assert!(hits_cap(decompress(Compression::Snappy, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0], 1 << 20)));
    // The claimed length is below the cap, but the block cannot decompress to so much.
    let claim = decompress(Compression::Snappy, &[0x80, 0x80, 0x20, 0, 0], 1 << 20).unwrap_err();
    assert_eq!(claim.to_string(), "a snappy block claims more bytes than its data can hold");
    // The best possible compression is within the limit.
    let zeros = vec![0; 1 << 20];
    let data = Compression::Snappy.compress(&zeros).unwrap();
    assert_eq!(decompress(Compression::Snappy, &data, 1 << 20).unwrap(), zeros);

    for length in [-1, i32::MIN, i32::MAX, 1_000] {
        let mut data = xerial(&[b"abc"]);
        data[16..20].copy_from_slice(&i32::to_be_bytes(length));
        assert!(decompress(Compression::Snappy, &data, 1 << 20).is_err(), "{length}");
    }
}

#[test]
fn a_zstd_window_beyond_that_of_level_22_is_rejected() {
    // A frame header with a window of 2^(10 + exponent) bytes, then an empty last block.
    let frame = |exponent: u8| [0x28, 0xb5, 0x2f, 0xfd, 0x00, exponent << 3, 0x01, 0x00, 0x00];
    assert_eq!(decompress(Compression::Zstd, &frame(17), 0).unwrap(), b"");
    assert!(decompress(Compression::Zstd, &frame(18), 0).is_err());
}

#[test]
fn lz4_data_is_one_complete_frame_of_independent_blocks() {
    let lz4 = |info| lz4_frame(info, &words(200_000));
    let read = |data: &[u8]| decompress(Compression::Lz4, data, 1 << 20);
    let info = || FrameInfo::new().block_mode(BlockMode::Independent);
    let every_option = lz4(info().block_checksums(true).content_checksum(true).content_size(Some(200_000)));
    assert_eq!(read(&every_option).unwrap(), words(200_000));

    let linked = read(&lz4(FrameInfo::new().block_mode(BlockMode::Linked))).unwrap_err();
    assert_eq!(linked.to_string(), "the blocks of the lz4 frame depend on each other");
    let twice = read(&every_option.repeat(2)).unwrap_err();
    assert_eq!(twice.to_string(), "there are bytes after the lz4 frame");
    assert_eq!(read(b"\x02\x21\x4c\x18\0\0\0\0").unwrap_err().to_string(), "the data is not an lz4 frame");

    // `lz4_flex` takes an empty block in the middle of a frame for the end of the data.
    let header = Compression::Lz4.compress(b"").unwrap()[..7].to_vec();
    let stored = |byte: u8| [1, 0, 0, 0x80, byte];
    let end = [0; 4];
    assert_eq!(read(&[&header[..], &stored(b'a'), &stored(b'b'), &end].concat()).unwrap(), b"ab");
    let empty_block = [1, 0, 0, 0, 0];
    for middle in [&[0, 0, 0, 0x80][..], &empty_block] {
        let data = [&header[..], &stored(b'a'), middle, &stored(b'b'), &end].concat();
        assert_eq!(read(&data).unwrap_err().to_string(), "an lz4 block is empty");
    }
}

#[test]
fn lz4_blocks_of_every_size_can_have_the_highest_ratio() {
    let zeros = vec![0; (4 << 20) + 1];
    for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB] {
        let data = lz4_frame(FrameInfo::new().block_size(size), &zeros);
        assert!(decompress(Compression::Lz4, &data, 5 << 20).unwrap() == zeros, "{size:?}");
    }
}

#[test]
fn a_flipped_bit_of_an_lz4_frame_has_the_same_result_as_in_the_frame_decoder_of_the_library() {
    let plain = FrameInfo::new;
    for info in [
        plain(),
        plain().block_checksums(true),
        plain().content_checksum(true),
        plain().content_size(Some(999)),
    ] {
        // The library accepts a missing end mark, which flips in the length of the block or in the mark amount to.
        let length_at = if info.content_size.is_some() { 15 } else { 7 };
        let after_mark_bytes = if info.content_checksum { 4 } else { 0 };
        let frame = lz4_frame(info, &words(999));
        let mark_at = frame.len() - after_mark_bytes - 4;

        for bit in 0..frame.len() * 8 {
            let mut data = frame.clone();
            data[bit / 8] ^= 1 << (bit % 8);
            let is_framing = [length_at, mark_at].iter().any(|&at| (at..at + 4).contains(&(bit / 8)));
            let found = decompress(Compression::Lz4, &data, 1 << 20).ok();
            if is_framing && found.is_none() {
                continue;
            }
            let mut content = Vec::new();
            let is_valid = FrameDecoder::new(&data[..]).read_to_end(&mut content).is_ok();
            assert_eq!(found, is_valid.then_some(content), "bit {bit} of {frame:?}");
        }
    }
}

#[test]
fn gzip_members_are_decompressed_one_after_another() {
    let data = [&b"ab"[..], b"cd"].map(|part| Compression::Gzip.compress(part).unwrap()).concat();
    assert_eq!(decompress(Compression::Gzip, &data, 4).unwrap(), b"abcd");
    assert!(hits_cap(decompress(Compression::Gzip, &data, 3)));
}

/// A zstd frame without a content size, as Java's client writes it.
fn zstd_stream(window_log: u32, content: &[u8]) -> Vec<u8> {
    let mut encoder = zstd::stream::Encoder::new(Vec::new(), 3).unwrap();
    encoder.window_log(window_log).unwrap();
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

/// The content as each family of clients frames it.
fn framings(content: &[u8]) -> [(&'static str, Compression, Vec<u8>); 7] {
    let own =
        |clients, compression: Compression| (clients, compression, compression.compress(content).unwrap());
    let lz4 = |size| FrameInfo::new().block_size(size);
    [
        own("all", Compression::Gzip),
        own("librdkafka and Go", Compression::Snappy),
        ("Java", Compression::Snappy, xerial(&Vec::from_iter(content.chunks(32 << 10)))),
        ("Java and librdkafka", Compression::Lz4, lz4_frame(lz4(BlockSize::Max64KB), content)),
        ("Go", Compression::Lz4, lz4_frame(lz4(BlockSize::Max4MB).content_checksum(true), content)),
        own("librdkafka and Go", Compression::Zstd),
        ("Java", Compression::Zstd, zstd_stream(21, content)),
    ]
}

#[test]
fn a_reused_buffer_returns_nothing_of_earlier_data() {
    for (turn, size) in [300_000, 1, (128 << 10) + 1, 128 << 10, 100, 20_000].into_iter().enumerate() {
        let content = &words(turn + size)[turn..];
        for (clients, compression, data) in framings(content) {
            let name = format!("{compression} of {clients}, {size} bytes");
            assert!(decompress(compression, &data[..data.len() - 1], 1 << 20).is_err(), "{name}");
            assert!(decompress(compression, &data, 1 << 20).unwrap() == content, "{name}");
        }
    }

    // A match at offset 0 would copy what the buffer held before.
    let header = &Compression::Lz4.compress(b"").unwrap()[..7];
    let lz4 = |offset: u8| [header, &[6, 0, 0, 0], &[0x10, b'a', offset, 0, 0x10, b'b'], &[0; 4]].concat();
    assert_eq!(decompress(Compression::Lz4, &lz4(1), 100).unwrap(), b"aaaaab");
    assert!(decompress(Compression::Lz4, &lz4(0), 100).is_err());
}

#[test]
fn small_data_needs_no_new_buffer_whatever_sizes_its_frame_declares() {
    let address = |compression: Compression, data: &[u8]| {
        let mut decompressor = compression.decompress(data, 16 << 20).unwrap();
        decompressor.fill_buf().unwrap().as_ptr()
    };
    let kept = address(Compression::Snappy, &Compression::Snappy.compress(&words(256 << 10)).unwrap());
    // If that buffer had been freed, this one would take its address.
    let _decoy = std::hint::black_box(vec![0_u8; 256 << 10]);
    for (clients, compression, data) in framings(&words(1_000)) {
        assert_eq!(address(compression, &data), kept, "{compression} of {clients}");
    }
}

#[test]
fn zstd_data_that_a_streaming_consumer_rejects_is_rejected() {
    // A frame with a window of 2^(10 + exponent) bytes, and one block that repeats a byte.
    let repeated = |exponent: u8, size: u32| {
        let [low, middle, high, _] = ((size << 3) | 0b011).to_le_bytes();
        vec![0x28, 0xb5, 0x2f, 0xfd, 0x00, exponent << 3, low, middle, high, b'a']
    };
    for (exponent, block_bytes_max) in [(11, 128 << 10), (0, 1 << 10)] {
        for (size, is_valid) in [(block_bytes_max, true), (block_bytes_max + 1, false)] {
            let data = repeated(exponent, size);
            assert_eq!(zstd::decode_all(&data[..]).is_ok(), is_valid, "{size}");
            assert_eq!(decompress(Compression::Zstd, &data, 1 << 20).is_ok(), is_valid, "{size}");
        }
    }
}
