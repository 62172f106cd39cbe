package sitesync

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// A request to the other site is POST /?x-ashlar-site-peer=OPERATION, signed with its site secret or root secret:
//
//	length(4, big-endian)  a request as JSON  [content, as it is stored  its CRC-32C(4)]
//
// The response is a reply as JSON. The operations are those of Service.Handle.

const (
	protocol = 1
	// headBytesMax bounds the JSON of a request or reply. A batch is sent in parts of batchBytes.
	headBytesMax, batchBytes = 64 << 20, 4 << 20
	// greetTimeout bounds the requests that carry no state.
	greetTimeout = 10 * time.Second
)

// Peer is a way to another cluster.
type Peer interface {
	// Call passes head and then contentBytes of content to the other cluster's Service.Handle.
	Call(ctx context.Context, operation string, head []byte, content io.Reader, contentBytes int64) ([]byte, error)
}

// PeersOf returns the ways to replication targets. Those allow no unencrypted connection to
// another machine, unless the operator has chosen it.
func PeersOf(targets replicator.Targets) map[string]Peer {
	peers := map[string]Peer{}
	for name, t := range targets {
		peers[name] = httpPeer{t}
	}
	return peers
}

type httpPeer struct{ target *replicator.Target }

func (p httpPeer) signingKey() (iam.KeyConfig, error) {
	client, err := p.target.Client()
	if err != nil {
		return iam.KeyConfig{}, err
	}
	return iam.KeyConfig{AccessKey: client.AccessKey, SecretKey: client.SecretKey}, nil
}

func (p httpPeer) Call(ctx context.Context, operation string, head []byte, content io.Reader, contentBytes int64) ([]byte, error) {
	client, err := p.target.Client()
	if err != nil {
		return nil, err
	}
	call := s3client.Call{Method: http.MethodPost, Query: url.Values{replication.SitePeerSubresource: {operation}}, Body: head}
	if content != nil {
		call.Body, call.Stream, call.Length = nil, io.NopCloser(io.MultiReader(bytes.NewReader(head), content)), int64(len(head))+contentBytes
	}
	resp, err := client.Open(ctx, call)
	if err != nil {
		return nil, fmt.Errorf("%s does not respond: %w", client.Endpoint, err)
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusOK && resp.Header.Get("Content-Type") == "application/json":
		return io.ReadAll(io.LimitReader(resp.Body, headBytesMax))
	case resp.StatusCode == http.StatusForbidden:
		return nil, fmt.Errorf("%s rejects the access key (%w): the target needs that site's root access key, and the result of `ashlar site secret` with that key (for version 5, its root secret)", client.Endpoint, s3client.ErrorOf(resp))
	case resp.StatusCode >= 500 && resp.StatusCode != http.StatusNotImplemented:
		return nil, fmt.Errorf("%s is not ready: %w", client.Endpoint, s3client.ErrorOf(resp))
	}
	return nil, fmt.Errorf("%s is no Ashlar gateway that knows sites (%w): upgrade it, or correct the target", client.Endpoint, s3client.ErrorOf(resp))
}

// request has the fields of all operations.
type request struct {
	Protocol int
	// From is the caller. All operations but hello and join need the same pair.
	From    standing
	Cluster ashlar.ClusterID

	// Profile, in a greeting, asks for the other site's.
	Profile *profile `json:",omitempty"`
	// Overwrite is the operator's consent to join a cluster that is not empty.
	Overwrite bool `json:",omitempty"`

	// Of join and progress.
	Accounts    []string      `json:",omitempty"`
	KeepDeleted time.Duration `json:",omitempty"`
	Rebase      int64         `json:",omitempty"`
	// Current says that the standby has all identities and buckets.
	Current  bool      `json:",omitempty"`
	Complete time.Time `json:",omitzero"`
	Problem  string    `json:",omitempty"`

	Session uint64            `json:",omitempty"`
	Lane    writegate.Lane    `json:",omitempty"`
	States  []json.RawMessage `json:",omitempty"`
	// Version is what content belongs to, and Part its position there.
	Version *sitestore.VersionState `json:",omitempty"`
	Part    int                     `json:",omitempty"`
	Merge   writegate.Merge         `json:",omitzero"`
	Witness *sitestore.Witness      `json:",omitempty"`

	// Chunk, unless it is zero, is the range of the part that the content is.
	Chunk transfer.Chunk `json:",omitzero"`
	// Families name staged content, of which the reply returns what is abandoned.
	Families []writegate.Object `json:",omitempty"`
	Backlog  backlogReport      `json:",omitzero"`

	// Merging is the random id of one attempt to merge.
	Merging string `json:",omitempty"`

	// Damaged is the result of a verification.
	Damaged bool `json:",omitempty"`

	// Of listings.
	After, Until []byte `json:",omitempty"`
	Shard        int    `json:",omitempty"`
	ID           string `json:",omitempty"`
	// Filter selects deletions.
	Filter replication.DeletionFilter `json:",omitzero"`
	// Mark says that the listing is part of a scan.
	Mark bool `json:",omitempty"`
}

// reply has the fields of all operations.
type reply struct {
	outcome
	From    *standing        `json:",omitempty"`
	Cluster ashlar.ClusterID `json:",omitzero"`
	Session uint64           `json:",omitempty"`
	Profile *profile         `json:",omitempty"`
	// Waiting says why a primary has not yielded yet.
	Waiting  string    `json:",omitempty"`
	Outcomes []outcome `json:",omitempty"`

	// Resumes says that the site knows the operations of stage.go. The fields below it are their results.
	Resumes  bool               `json:",omitempty"`
	Chunks   []int              `json:",omitempty"`
	Families []writegate.Object `json:",omitempty"`
	Totals   sitestore.Totals   `json:",omitzero"`

	Items     []writegate.Item       `json:",omitempty"`
	Conflicts []replication.Conflict `json:",omitempty"`
	Last      []byte                 `json:",omitempty"`
	Shard     int                    `json:",omitempty"`
	Digest    []byte                 `json:",omitempty"`

	Protection *protectionReport       `json:",omitempty"`
	Deletions  []*replication.Deletion `json:",omitempty"`
}

// outcome is what became of a request, or of one of its states.
type outcome struct {
	sitestore.MergeResult
	Error string `json:",omitempty"`
	// Unsure says that the session must end: it has, or the state may still be applied.
	Unsure   bool `json:",omitempty"`
	NoBucket bool `json:",omitempty"`
	// Full and Busy are the error's kind.
	Full, Busy bool `json:",omitempty"`
}

func outcomeOf(err error) outcome {
	if err == nil {
		return outcome{}
	}
	return outcome{Error: err.Error(), NoBucket: errors.Is(err, store.ErrNoSuchBucket),
		Full: ashlar.Is(err, ashlar.Full), Busy: ashlar.Is(err, ashlar.Busy),
		Unsure: errors.Is(err, writegate.ErrSession) || ashlar.Is(err, ashlar.Unavailable)}
}

// rejection is an error that the other site has replied with. After any other error of a call, it
// may even have gone back in time.
type rejection struct{ outcome }

func (r *rejection) Error() string { return "the other site: " + r.outcome.Error }

func (o outcome) err() error {
	if o.Error == "" {
		return nil
	}
	return &rejection{o}
}

// sourceError says that content could not be read here. The other site has stored none of it.
type sourceError struct{ error }

// call sends a request in the name of a state.
func (s *Service) call(ctx context.Context, st *state, operation string, req request) (*reply, error) {
	return s.callWith(ctx, st, operation, req, nil, 0)
}

// ask is call for a request that gets its response at once.
func (s *Service) ask(ctx context.Context, st *state, operation string, req request) (*reply, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	return s.call(ctx, st, operation, req)
}

func (s *Service) callWith(ctx context.Context, st *state, operation string, req request, content io.Reader, contentBytes int64) (*reply, error) {
	peer := s.cfg.Peers[st.Peer]
	if peer == nil {
		return nil, fmt.Errorf("gateway %s has no target %q under [[replication]] in gateway.toml", s.cfg.Gateway, st.Peer)
	}
	req.Protocol, req.From, req.Cluster = protocol, st.standing, s.rows.Map().Cluster
	head, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	text, err := peer.Call(ctx, operation, append(binary.BigEndian.AppendUint32(nil, uint32(len(head))), head...), content, contentBytes)
	if err != nil {
		s.routeOf(st).failedCalls.Add(1)
		return nil, err
	}
	rep := &reply{}
	if err := json.Unmarshal(text, rep); err != nil {
		return nil, fmt.Errorf("the reply of %s is damaged: %w", st.Peer, err)
	}
	s.routeOf(st).resumes.Store(rep.Resumes)
	if rep.Error == "" && len(rep.Outcomes) != len(req.States) {
		return nil, fmt.Errorf("%s has replied to %d of %d states", st.Peer, len(rep.Outcomes), len(req.States))
	}
	return rep, rep.err()
}

// contentBytes returns the length of the content that belongs to a request.
func (req *request) contentBytes() int64 {
	if req.Chunk.Number != 0 {
		return req.Chunk.Bytes
	}
	return int64(req.Version.Parts[req.Part].Bytes)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// summing reads content and then its checksum.
type summing struct {
	from    io.Reader
	left    int64
	sum     hash.Hash32
	trailer *bytes.Reader
	failed  chan error // gets the source's error; net/http reads in a goroutine of its own
}

func (r *summing) Read(p []byte) (int, error) {
	if r.left == 0 {
		if r.trailer == nil {
			r.trailer = bytes.NewReader(r.sum.Sum(nil))
		}
		return r.trailer.Read(p)
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.left)])
	r.sum.Write(p[:n])
	r.left -= int64(n)
	if err == io.EOF && r.left == 0 || err == nil {
		return n, nil
	} else if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	select {
	case r.failed <- err:
	default:
	}
	return 0, err
}

// checking reads what summing has sent. It fails instead of ending unless the content is intact.
type checking struct {
	from io.Reader
	left int64
	sum  hash.Hash32
	end  error
}

func (r *checking) Read(p []byte) (int, error) {
	if r.left == 0 {
		if r.end == nil {
			rest, err := io.ReadAll(io.LimitReader(r.from, crc32.Size+1))
			r.end = err
			if err == nil && bytes.Equal(rest, r.sum.Sum(nil)) {
				r.end = io.EOF
			} else if err == nil {
				r.end = errors.New("the content was damaged on its way")
			}
		}
		return 0, r.end
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.left)])
	r.sum.Write(p[:n])
	r.left -= int64(n)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// decodeRequest reads a request. content is nil if it has none: then the body was read to its end,
// where its signature is checked.
func decodeRequest(body io.Reader, withContent bool) (req *request, content io.Reader, err error) {
	var size uint32
	if err := binary.Read(body, binary.BigEndian, &size); err != nil || size > headBytesMax {
		return nil, nil, errors.New("the request is not one of another site")
	}
	head, err := io.ReadAll(io.LimitReader(body, int64(size)))
	if err == nil && !withContent {
		_, err = io.Copy(io.Discard, body)
	}
	req = new(request)
	if err == nil {
		err = json.Unmarshal(head, req)
	}
	switch {
	case err != nil:
		return nil, nil, err
	case req.Protocol != protocol:
		return nil, nil, errors.New("the sites run releases that cannot be paired: upgrade the older one")
	case !withContent:
		return req, nil, nil
	case req.Version == nil || req.Part < 0 || req.Part >= len(req.Version.Parts) || req.contentBytes() < 0:
		return nil, nil, errors.New("the content belongs to no part")
	}
	return req, &checking{from: body, left: req.contentBytes(), sum: crc32.New(castagnoli)}, nil
}
