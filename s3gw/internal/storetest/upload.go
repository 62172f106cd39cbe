package storetest

import (
	"bytes"
	"crypto/md5"

	"ashlar/s3gw/store"
)

// Big is the content of a part that need not be the last.
var (
	Big    = bytes.Repeat([]byte("0123456789abcdef"), store.PartBytesMin/16)
	BigSum = md5.Sum(Big)
)

func (r *Rig) Upload(t Tester, key string, up store.Upload) string {
	t.Helper()
	up.Bucket, up.Key, up.Owner = "b", key, "me"
	id, err := r.CreateUpload(r.Ctx, &up)
	if err != nil {
		t.Fatalf("create upload %q: %v", key, err)
	}
	return id
}

func (r *Rig) Part(t Tester, key, id string, number int, content string, sum *store.Checksum) store.Part {
	t.Helper()
	b := Body([]byte(content))
	b.Check = sum
	p, err := r.PutPart(r.Ctx, "b", key, id, number, b)
	if err != nil {
		t.Fatalf("put part %d: %v", number, err)
	}
	return p
}

func (r *Rig) BigPart(t Tester, key, id string, number int) store.Part {
	t.Helper()
	b := &MemBody{R: bytes.NewReader(Big), N: int64(len(Big)), sum: BigSum}
	p, err := r.PutPart(r.Ctx, "b", key, id, number, b)
	if err != nil {
		t.Fatalf("put part %d: %v", number, err)
	}
	return p
}

// Complete completes with the stored ETags of the given parts.
func (r *Rig) Complete(id, key string, numbers ...int) (store.Object, error) {
	var list []store.CompletePart
	for _, n := range numbers {
		_, parts, _, err := r.ListParts(r.Ctx, "b", key, id, n-1, 1)
		if err != nil {
			return store.Object{}, err
		}
		etag := "none"
		if len(parts) == 1 && parts[0].Number == n {
			etag = parts[0].ETag
		}
		list = append(list, store.CompletePart{Number: n, ETag: etag})
	}
	return r.CompleteUpload(r.Ctx, "b", key, id, list, nil, store.Conditions{})
}
