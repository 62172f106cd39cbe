package linear

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"

	"ashlar/s3gw/bulk"
)

const bulkObjectsMax, bulkBytesMax = 6, 1024

// bulk writes several objects in one request, which may name a key twice.
func (c *racer) bulk(ctx context.Context, g int) {
	ops := make([]Operation, 2+c.rng.IntN(bulkObjectsMax-1))
	keys, etags := make([]*Key, len(ops)), make([]string, len(ops))
	var body []byte
	for i := range ops {
		keys[i], ops[i] = c.ring.at(c.rng.IntN(c.Live)), Operation{Kind: Bulk, Client: c.number, Gateway: g}
		data := c.body(keys[i].Name)
		object := bulk.Object{Key: keys[i].Name, Data: data[:min(len(data), bulkBytesMax)]}
		if guard := c.guard(keys[i], &ops[i]); guard != nil {
			object.Header = http.Header{guard[0]: {guard[1]}}
		}
		ops[i].Value, etags[i] = keys[i].written(object.Data, 0)
		body = bulk.Append(body, &object)
	}
	c.left.Add(int64(1 - len(ops)))
	called := c.ring.now()
	results, err := c.Gateways[g].putBulk(ctx, Bucket, body, len(ops))
	returned := c.ring.now()
	for i := range ops {
		err := err
		if err == nil && results[i].Status != http.StatusOK {
			err = &refusal{results[i].Status, results[i].Code}
		}
		ops[i].Call, ops[i].Return = called, returned
		c.ended(keys[i], &ops[i], c.wrote(keys[i], etags[i], err))
		keys[i].end()
	}
}

func (s *S3) putBulk(ctx context.Context, bucket string, body []byte, objects int) (results []bulk.Result, err error) {
	a, err := s.do(ctx, http.MethodPost, "/"+bucket, "x-ashlar-bulk=", body, payloadHeader, fmt.Sprintf("%x", sha256.Sum256(body)))
	if err == nil && (json.Unmarshal(a.body, &results) != nil || len(results) != objects) {
		err = &refusal{a.status, fmt.Sprintf("with %q for %d objects", a.body, objects)}
	}
	return results, err
}
