//go:build !amd64

package cells

func copyBatch(dst *[DataBytes]byte, coded *[CodedBytes]byte, r *[Batch]Remainder) {
	copyPortable(dst, coded, r)
}
