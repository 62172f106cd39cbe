package stripe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
)

// TestCloseIsNotTheCallersCancel: a gateway in the same process would blame its client.
func TestCloseIsNotTheCallersCancel(t *testing.T) {
	k := newCluster(t, 12)
	for _, d := range k.disks {
		d.set(fault{hang: true})
	}
	now, cancel := context.WithCancel(t.Context())
	cancel()
	body := io.MultiReader(bytes.NewReader(make([]byte, ashlar.MiB)), readFunc(func([]byte) (int, error) {
		k.c.Close(now)
		return 0, io.EOF
	}))
	_, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: ashlar.MiB}, body)
	if !ashlar.Is(err, ashlar.Unavailable) || errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
