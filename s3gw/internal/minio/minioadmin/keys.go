package minioadmin

import (
	"context"
	"sync"
	"time"

	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
)

// turnWaitMax bounds the wait for a key derivation.
const turnWaitMax = 20 * time.Second

// turns lets one caller at a time hold each name, in the order of arrival.
type turns struct {
	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	held    chan struct{}
	callers int // guarded by turns.mu
}

// run calls fn while it holds all the names, which it takes in order. It reports whether ctx allowed that.
func (t *turns) run(ctx context.Context, names []string, fn func()) bool {
	if len(names) == 0 {
		fn()
		return true
	}
	q := t.enter(names[0])
	defer t.leave(names[0], q)
	select {
	case q.held <- struct{}{}:
		defer func() { <-q.held }()
		return t.run(ctx, names[1:], fn)
	case <-ctx.Done():
		return false
	}
}

func (t *turns) enter(name string) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues == nil {
		t.queues = map[string]*queue{}
	}
	if t.queues[name] == nil {
		t.queues[name] = &queue{held: make(chan struct{}, 1)}
	}
	t.queues[name].callers++
	return t.queues[name]
}

func (t *turns) leave(name string, q *queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q.callers--
	if q.callers == 0 {
		delete(t.queues, name)
	}
}

// derive sets the call's key, unless it has one. A gateway runs one derivation at a time, because
// each takes 64 MiB. Accounts take turns, and so do the users of an account, so that a client with
// many requests delays only itself.
func (c *call) derive(fromSecret func(string) (*minioapi.Key, error)) error {
	if c.key != nil {
		return nil
	}
	credential, err := c.Directory.Lookup(c.ctx, c.AccessKey, c.Token)
	if err != nil {
		return s3.E(s3.AccessDenied, "The credentials have just ended.")
	}
	ctx, cancel := context.WithTimeout(c.ctx, turnWaitMax)
	defer cancel()
	names := []string{"user " + c.Sender.ARN, "account " + c.account.Canonical, "gateway"}
	if !c.derivations.run(ctx, names, func() { c.key, err = fromSecret(credential.Secret) }) {
		return &s3.Error{Code: s3.SlowDown, Message: "Too many admin requests are waiting. Send fewer at a time.", RetryAfterSeconds: 1}
	}
	if err != nil {
		return errNotEncrypted
	}
	return nil
}

var errNotEncrypted = s3.E(s3.InvalidRequest, "The body is not encrypted with the secret key that signed the request. Send it with mc, or with a MinIO SDK.")

func (c *call) decrypt(body []byte) ([]byte, error) {
	if err := c.derive(func(secret string) (*minioapi.Key, error) { return minioapi.KeyOf(secret, body) }); err != nil {
		return nil, err
	}
	text, err := c.key.Open(body)
	if err != nil {
		return nil, errNotEncrypted
	}
	return text, nil
}

// seal encrypts the response. It uses the request's key if there is one, so that it cannot fail after a change.
func (c *call) seal(text []byte) ([]byte, error) {
	if err := c.derive(minioapi.NewKey); err != nil {
		return nil, err
	}
	return c.key.Seal(text), nil
}
