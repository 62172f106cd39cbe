package directory

import (
	"context"
	"errors"
	"testing"

	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// Each format is in the map before it is written, and a survey finds it if nobody recorded it.
func TestFormatsAreRecordedAndFound(t *testing.T) {
	const minio, ordinary = `{"Version":"MinIO","Statement":[]}`, `{"Version":"2012-10-17","Statement":[]}`
	key := func(sort byte) []byte { return []byte{row.KindIdentity, sort, 'x'} }
	for name, c := range map[string]struct {
		key   []byte
		value record
		want  topology.StoredFormats
	}{
		"a user":            {key(byte(User)), &Principal{Inline: []*Document{{Text: ordinary}}}, 0},
		"an account":        {tenantRow("1"), &Tenant{}, topology.StoresAccounts},
		"rate limits":       {rateLimitsRow(), &RateLimits{}, topology.StoresRateLimits},
		"a fallback key":    {wrappedRow("1"), &FallbackKey{}, topology.StoresFallbackKeys},
		"an external user":  {key(byte(User)), &Principal{External: &External{}}, topology.StoresSignOnUsers},
		"an inline policy":  {key(byte(Group)), &Principal{Inline: []*Document{{Text: ordinary}, {Text: minio}}}, topology.StoresMinIOPolicies},
		"a managed policy":  {key(sortPolicy), &Policy{Versions: []*PolicyVersion{{Text: minio}}}, topology.StoresMinIOPolicies},
		"the scope of keys": {key(sortKey), &AccessKey{Scope: minio}, topology.StoresMinIOPolicies},
	} {
		d, ctx := newWorld(t).one, t.Context()
		var recorded topology.StoredFormats
		quorum := errors.New("no leader")
		d.recordFormats = func(_ context.Context, f topology.StoredFormats) error {
			recorded |= f
			return quorum
		}
		write := func() error { return d.change(ctx, func(ch *change) error { return ch.put(c.key, c.value) }) }
		err := write()
		if c.want != 0 {
			if found, _ := d.Survey(ctx); err == nil || found != 0 {
				t.Errorf("%s was written without the quorum", name)
			}
		}
		quorum = nil
		if err := write(); err != nil {
			t.Fatal(err)
		}
		if found, err := d.Survey(ctx); err != nil || found != c.want || recorded != c.want {
			t.Errorf("%s: found %q, recorded %q, want %q: %v", name, found, recorded, c.want, err)
		}
	}
}
