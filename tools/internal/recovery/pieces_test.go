package recovery

import (
	"math/bits"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
)

// A recovery replaces what it calls lost, so that must exclude all that a GET can read or repair can rebuild.
func TestAShortStripeIsNotLostWithoutItsPadding(t *testing.T) {
	for bytes, withContent := range map[uint32]int{1: 1, 64: 1, 65: 2, 561: 3, 577: 4, 1 << 20: 4} {
		s := ashlar.Stripe{Code: ashlar.Code{K: 4, M: 2}, Bytes: bytes}
		content := uint(1)<<withContent - 1
		padding := 0b1111 &^ content
		suffice := func(pieces uint) bool { return bits.OnesCount(pieces) >= 4 || pieces&content == content }
		for good := range uint(1) << 6 {
			for doubted := range uint(1) << 6 {
				readable, lost := evaluateStripe(s, func(id wire.PieceID) (bool, bool) { return good>>id.Index&1 == 1, doubted>>id.Index&1 == 1 })
				if readable != suffice(good) || lost == suffice(good|doubted|padding) {
					t.Fatalf("%d bytes, good %06b, doubted %06b: readable: %t, lost: %t", bytes, good, doubted, readable, lost)
				}
			}
		}
	}
}
