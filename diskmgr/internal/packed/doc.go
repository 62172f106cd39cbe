// Package packed stores a large device in a file that is about as long as what was written to it, so that
// programs which know nothing of holes can copy it. It knows neither labels nor segments. Package blockdev
// calls it, and tools/inspect reads the format with code of its own.
//
// # Format
//
// The device is divided into chunks of 1 MiB, and the file into slots of that size. A chunk without a slot
// reads as zeros. A group is 64,512 slots. Its first slot holds two copies of its table, of 512 KiB each:
//
//	offset  size    meaning
//	0       4096    header, in the first group only
//	4096    4096    length, in the first group only: one entry, for slot 0, with the number of slots
//	8192    516096  an entry for each slot of the group: its chunk's number plus 1, or 0 if it is free
//
// An entry is a value of 4 bytes and its CRC-32C, whose start value is the slot's number in the file. It lies
// within a sector, so a torn write of the table harms no other entry. Integers are little-endian.
//
// The header begins like a disk label of a later version, so that earlier releases reject the file:
//
//	offset  size  meaning
//	0       8     magic "ASHLARdk"
//	8       4     version: 2
//	12      4     length: 4096
//	16      4     CRC-32C of bytes [0,16) followed by bytes [24,4096)
//	20      4     reserved
//	24      8     "packed01"
//	32      8     size of the device in bytes
//	40      4056  reserved
//
// # Reading
//
// Of two valid headers or lengths the greater one holds, and of two valid entries the first with a chunk.
// A chunk with two slots was being moved, and the lower one holds. A file that is shorter than its first length says
// was cut off, and is rejected.
// Without a valid length, that of the file holds.
//
// The table cannot be rebuilt: a chunk whose entry is lost in both copies reads as zeros.
// Its content is kept, under the value 2³²-1.
//
// # Writing
//
//   - A free slot reads as zeros, durably, before it gets a chunk. So an entry may become durable before its data.
//   - A power cut may destroy a block that is being written. So a block of entries or a header is overwritten
//     only while its other copy is durable. The caller's flush covers the second copy of an entry.
//   - The file grows, durably, before its length says so, and shrinks afterwards.
//   - To shorten the file, the last chunks move to free slots. The verified copy, its entry, the removal of the old
//     entry and the hole in the old slot become durable in that order. Writes wait meanwhile.
package packed
