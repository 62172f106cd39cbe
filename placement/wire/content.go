package wire

import (
	"ashlar"
	"ashlar/placement/health"
)

// FromContent encodes what a disk holds.
func FromContent(content []health.Held) (all []*Held) {
	for _, h := range content {
		all = append(all, &Held{
			Table: uint32(h.Table), K: uint32(h.Code.K), M: uint32(h.Code.M), Journal: h.Journal,
			Pieces: h.Pieces, RecordBytes: h.RecordBytes, StripeBytes: h.StripeBytes,
		})
	}
	return all
}

// ToContent is the inverse of FromContent.
func ToContent(all []*Held) (content []health.Held) {
	for _, h := range all {
		if h.GetK() == 0 || h.GetPieces() == 0 || uint64(h.GetK())+uint64(h.GetM()) > ashlar.PiecesMax { // no disk has such pieces
			continue
		}
		content = append(content, health.Held{
			Table: uint8(h.GetTable()), Code: ashlar.Code{K: uint8(h.GetK()), M: uint8(h.GetM())}, Journal: h.GetJournal(),
			Pieces: h.GetPieces(), RecordBytes: h.GetRecordBytes(), StripeBytes: h.GetStripeBytes(),
		})
	}
	return content
}
