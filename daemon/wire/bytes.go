package wire

import "ashlar"

// The calls of Pieces and Stripes travel through package transport under these names. Their arguments
// have the compact form of bytes_codec.go. A piece is a payload or a result of raw bytes; the bodies of
// write-stripes and read-stripes are streams.
const (
	callPut    = "put-piece"
	callGet    = "get-piece"
	callTell   = "describe-piece"
	callDelete = "delete-piece"
	callHas    = "has-pieces"
	callWrite  = "write-stripes"
	callRead   = "read-stripes"
	callDrop   = "delete-stripes"

	callPurge  = "delete-pieces"
	callDirect = "read-piece"
	callCreate = "create-piece"
	callReport = "report-upload"
	callPipe   = "pipe" // transport.PipeCall
)

// Bounds of what is sent and accepted.
const (
	// PieceBytesMax is the longest piece or range of a piece.
	PieceBytesMax = 64 * ashlar.MiB
	// HasPiecesMax is the most ids that one HasPieces may ask for.
	HasPiecesMax = 100_000
)
