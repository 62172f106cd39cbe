package recovery

import (
	"testing"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// After a rewrap the operator may have removed the earlier key, and only the rewrapped row can then be opened.
func TestARewrapOfTheOwnHistoryNeedsConsentAndItsRowIsKept(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		key := slotOf(firstBucket).Object("a")
		seal := func(h *history, name string) *history {
			m := object(h.rows[string(key)])
			m.Encryption = &row.Encryption{Mode: row.Encryption_SSE_S3, KeyId: name, Sealed: []byte(name)}
			m.Format = row.FormatOf(m)
			value, err := row.Encode(m)
			must(c.T, err)
			return h.apply(meta.Put{Key: key, Value: value})
		}
		forgotten := seal(c.objects.put("a"), "old")
		own := forgotten.snapshot()
		forgotten.put("b")
		seal(own.lead(), "new").replicaOn(1)

		const loss = "rewraps of objects, which need the keyring's earlier keys again"
		c.mustReject(command{}, loss)
		expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses, loss, "whose rows may be older or newer")
		kept := c.files("recovered-history-*")
		if len(kept) != 1 {
			c.Fatalf("the work directory has %q", kept)
		}
		var sealedWith []string
		must(c.T, readRows(kept[0], 1, func(r meta.Row) error {
			sealedWith = append(sealedWith, object(r).GetEncryption().GetKeyId())
			return nil
		}))
		expectLines(c.T, "keys of the kept rows", sealedWith, "new")
	})
}
