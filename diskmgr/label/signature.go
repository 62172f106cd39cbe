package label

import (
	"encoding/binary"
	"strings"

	"ashlar"
	"ashlar/diskmgr/blockdev"
)

// The signature for other programs. The package comment has its table.
const (
	signatureOffset = 8 * ashlar.KiB
	signatureType   = "ocfs"
	signatureMagic  = "OracleCFS"
	signaturePrefix = "ashlar:"

	atSignatureName, signatureNameMax = 560, 63
	atSignatureNameLength             = 624
	atSignatureID                     = 626
)

// Sign writes and flushes the signature by which blkid sees that the device is taken. The device must
// have l as its label.
func Sign(dev blockdev.IO, l Label) error {
	buf := blockdev.Aligned(dev.BlockBytes())
	within := signatureOffset % len(buf)
	if within > 0 { // the block has copy 0 too
		first, err := l.Encode(0)
		if err != nil {
			return err
		}
		copy(buf, first)
	}
	name := signaturePrefix + l.Name
	name = strings.ToValidUTF8(name[:min(len(name), signatureNameMax)], "")
	signature := buf[within:]
	copy(signature, signatureMagic)
	copy(signature[atSignatureName:], name)
	binary.LittleEndian.PutUint16(signature[atSignatureNameLength:], uint16(len(name)))
	copy(signature[atSignatureID:], l.Disk[:])
	if _, err := dev.WriteAt(buf, int64(signatureOffset-within)); err != nil {
		return err
	}
	return dev.Flush()
}

// IsSignature reports whether blkid's TYPE and LABEL are those of a signature that Sign wrote.
func IsSignature(blkidType, blkidLabel string) bool {
	return blkidType == signatureType && strings.HasPrefix(blkidLabel, signaturePrefix)
}
