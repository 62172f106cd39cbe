package replicator

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/store"
)

// native is a bucket of Ashlar. Every request is safe to repeat, in any order.
type native struct{ *remote }

func (n native) post(ctx context.Context, key string, query url.Values, h http.Header, body content) error {
	return n.check(n.do(ctx, request{method: http.MethodPost, key: key, query: query, header: h, body: body}))
}

// check returns the error of a request, or one if the response is not from the expected bucket.
func (n native) check(response http.Header, err error) error {
	switch id := response.Get(IdentityHeader); {
	case err != nil:
	case response.Get(NativeHeader) == "":
		err = fmt.Errorf("%s responds, but not as Ashlar does", n.target.Endpoint)
	case id != "" && n.Identity != "" && id != n.Identity:
		err = fmt.Errorf("another bucket of the same name has responded at %s", n.target.Endpoint)
	}
	return err
}

func (n native) create(ctx context.Context, o *store.Object, creation http.Header) (string, error) {
	id := o.Replication.ID.String()
	if o.DeleteMarker {
		return id, n.post(ctx, o.Key, replicaQuery(ActionMarker, o), http.Header{}, content{})
	}
	brief := n.target.link.Brief(int64(o.Bytes))
	if o.Bytes > heldBytesMax || !brief { // worth asking whether it is there
		if err := n.update(ctx, o, store.Delivery{}); !absent(err) {
			return id, err
		}
	}
	h := withBypass(withState(creation.Clone(), o.Tags, o.Lock), n.bypassed(o))
	if o.PartBytes == nil && (brief || !n.acceptsChunks()) {
		q := request{method: http.MethodPost, key: o.Key, query: replicaQuery(ActionPut, o), header: withChecksum(h, o.Checksum)}
		return id, n.check(n.putObject(ctx, o, q))
	}
	if o.PartBytes == nil {
		only := shippedPart{bytes: o.Bytes, header: withChecksum(h, o.Checksum)}
		sh := &shipment{remote: n.remote, object: o, creation: creation.Clone(), parts: []shippedPart{only}}
		err := n.begin(o).Send(ctx, []transfer.Part{{Bytes: int64(o.Bytes)}}, sh)
		n.endUploads(ctx, o, err)
		return id, err
	}
	return id, n.upload(ctx, o, creation.Clone(), o.PartSums, func(upload string, list content) error {
		q := replicaQuery(ActionComplete, o)
		q.Set(ParameterUpload, upload)
		return n.post(ctx, o.Key, q, h, list)
	})
}

func (n native) update(ctx context.Context, o *store.Object, _ store.Delivery) error {
	return n.post(ctx, o.Key, replicaQuery(ActionUpdate, o), withBypass(withState(http.Header{}, o.Tags, o.Lock), n.bypassed(o)), content{})
}

// has sends an update without stamps, which is older than every state of the version.
func (n native) has(ctx context.Context, w witness) (bool, error) {
	err := n.post(ctx, w.Key, url.Values{Subresource: {ActionUpdate}, "id": {w.ID.String()}}, http.Header{}, content{})
	if absent(err) {
		return false, nil
	}
	return err == nil, err
}

func (n native) remove(ctx context.Context, key string, id store.VersionID, _ string, bypass bool) error {
	return n.post(ctx, key, url.Values{Subresource: {ActionDelete}, "id": {id.String()}}, withBypass(http.Header{}, bypass), content{})
}
