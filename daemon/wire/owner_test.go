package wire

import (
	"math"
	"reflect"
	"testing"

	"ashlar"
)

func TestAnEncryptedOwnerNeverArrivesAsAnOwner(t *testing.T) {
	owner := ashlar.Owner{Bucket: ashlar.BucketID{1}, Key: "\xff\x00key", Part: math.MaxUint32, Offset: 1 << 40}
	for _, sent := range []Piece{{Owner: owner}, {Encrypted: EncryptedOwner{NamesKey: math.MaxUint32, Owner: owner}}} {
		var got Piece
		err := decode("test", encode(func(c *codec) { c.piece(&sent) }), func(c *codec) { c.piece(&got) })
		if err != nil || !reflect.DeepEqual(got, sent) {
			t.Errorf("%+v arrives as %+v: %v", sent, got, err)
		}
	}
}
