// Package compress is the form in which compressed content is stored: independent zstd blocks, so
// that a range is read without what precedes it. It knows neither S3 nor encryption, which is
// applied to its output.
//
// # Format, version 1
//
// The content of an object, or of each part of a multipart object, is one stream. The content is
// cut into blocks of 256 KiB; the last one has 1 byte to 256 KiB. Integers are little-endian.
//
//	stream    prefix ‖ frame(0) … frame(n-1) ‖ index
//	prefix    the blocks before the first one that shrinks, as they are
//	frame     kind(1) ‖ length of payload(3) ‖ checksum(4) ‖ payload      one for each later block
//	index     start(1) … start(n-1)                                       nothing if n ≤ 1
//	start     offset of that frame in the stream(8)
//
//	kind      0x10: the payload is the block; 0x11: it is zstd (RFC 8878), and shorter than the block.
//	          The high four bits are the version.
//	checksum  CRC-32C of the block's content, continued from the block's number in the content
//
// The caller stores a [Layout]: the lengths of the content, the prefix and the stream. They give
// the length of each block and the position of each index entry. So a whole read needs no index,
// and a range needs only the entries from its first frame to its last.
//
// Content in which no block shrinks is all prefix. Its stream is the content itself, and the caller
// may treat it as never compressed.
//
// # Damage
//
// No byte of a frame is returned before its checksum is verified. The checksum covers the content
// and the block's number, so it also detects a fault of the codec, and an index entry that points
// to another frame. Buffers are sized by the layout; a stored length can only make them smaller.
// The prefix has the protection of all uncompressed content: the checksums of the layers below.
//
// # Memory
//
// A stream has up to four blocks in progress while cores are idle, and one otherwise. Each takes
// at most twice its length. [Encoder.Length] holds about 1 MiB more. A stream that is abandoned
// needs no cleanup: its buffers are left to the collector.
package compress
