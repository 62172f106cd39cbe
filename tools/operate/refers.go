package operate

import (
	"context"
	"encoding/json"

	"ashlar"
	"ashlar/s3gw/store"
)

// Owned is a stripe and its owner, as its records name it.
type Owned struct {
	Stripe ashlar.ID       `json:"stripe"`
	Bucket ashlar.BucketID `json:"bucket_id"`
	Key    []byte          `json:"key"`
	Part   uint32          `json:"part"`
}

// refers tells for each of a JSON list of Owned whether a version of an object or a part of
// an upload refers to it.
func (c *Cluster) refers(ctx context.Context, list string) ([]bool, error) {
	var all []Owned
	if err := json.Unmarshal([]byte(list), &all); err != nil {
		return nil, err
	}
	refs := store.NewReferences(c.Meta)
	referenced := make([]bool, len(all))
	for i, o := range all {
		told, err := refs.Refers(ctx, o.Bucket, string(o.Key), []ashlar.Extent{{Write: ashlar.StripeID(o.Stripe).Write(), Part: o.Part}})
		if err != nil {
			return nil, err
		}
		referenced[i] = told[0]
	}
	return referenced, nil
}
