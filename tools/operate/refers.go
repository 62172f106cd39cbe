package operate

import (
	"context"
	"encoding/json"

	"ashlar"
	"ashlar/daemon/piece"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

// Owned is a stripe and its owner, as its records name it.
type Owned struct {
	Stripe ashlar.ID       `json:"stripe"`
	Bucket ashlar.BucketID `json:"bucket_id"`
	Key    []byte          `json:"key"`
	Part   uint32          `json:"part"`
	// NamesKey, if not zero, is the id of the key with which Bucket and Key are encrypted.
	NamesKey uint32 `json:"names_key,omitempty"`
}

// decryptOwners returns a JSON list of Owned with those decrypted whose key the cluster map has.
func (c *Cluster) decryptOwners(list string) ([]Owned, error) {
	var all []Owned
	if err := json.Unmarshal([]byte(list), &all); err != nil {
		return nil, err
	}
	var owners piece.Owners
	for i, o := range all {
		rec := segment.Record{Owner: ashlar.Owner{Bucket: o.Bucket, Key: string(o.Key)}, NamesKey: o.NamesKey}
		rec.Stripe = ashlar.StripeID(o.Stripe)
		if owner, encrypted := owners.Of(c.Maps(), &rec); encrypted.NamesKey == 0 {
			all[i].Bucket, all[i].Key, all[i].NamesKey = owner.Bucket, []byte(owner.Key), 0
		}
	}
	return all, nil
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
