package s3gw

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/internal/limits/governor"
)

// Everything that takes CPU or disk time is charged to its sender before it is done, so that the governor can
// pace a heavy client beside a light one. Costs are in bytes of a transfer. They need only be right within a
// small factor, because the pace follows the latency.

const (
	// requestCost is for a request, a rejection, or one object of a batch.
	requestCost   = 64 * ashlar.KiB
	handshakeCost = 256 * ashlar.KiB
	// handshakeWaits times the patience lets the handshakes of all connections pass one by one.
	handshakeWaits = 3
	// textFactor is what a byte of XML or of a URL costs.
	textFactor = 8
	// transferStep is how many bytes of a body are charged together at first, and advanceMax how many in advance.
	transferStep, advanceMax = 128 * ashlar.KiB, 4 * ashlar.MiB
	// observedBytesMax bounds the requests whose latency counts. A longer one says little about the present.
	observedBytesMax = 16 * ashlar.MiB
)

// costSharer is a governor.Governor.
type costSharer interface {
	Spend(context.Context, fairshare.Client, int64) (time.Duration, error)
	Refund(fairshare.Client, int64)
	Reassign(from, to fairshare.Client, cost int64)
	Observe(governor.Observation)
}

// costs is what a call has been charged.
type costs struct {
	begun, alone bool
	estimate     int64
	turn         *fairshare.Hold // of a large setting
	uncharged    atomic.Int64    // bytes; negative if they are paid in advance
	advance      atomic.Int64    // what the next step pays in advance
	waited       atomic.Int64    // for its pace or a rate of bytes
}

// spend is for a step of work that has begun, which goes on when it has waited too long.
func (c *call) spend(ctx context.Context, cost int64) error {
	if err := c.spendOrGiveUp(ctx, cost); !errors.Is(err, fairshare.ErrBusy) {
		return err
	}
	return nil
}

func (c *call) spendOrGiveUp(ctx context.Context, cost int64) error {
	waited, err := c.s.governor.Spend(ctx, c.owner(), cost)
	c.costs.waited.Add(int64(waited))
	return err
}

// spendToBegin rejects a request that has waited too long. Otherwise a burst would be served as one, only later.
func (c *call) spendToBegin(cost int64) error {
	if c.bulk != nil {
		return c.spend(c.ctx, cost)
	}
	return c.busyAsSlowDown(c.spendOrGiveUp(c.ctx, cost))
}

func (c *call) busyAsSlowDown(err error) error {
	if errors.Is(err, fairshare.ErrBusy) {
		c.s.memory.Reject()
		return slowDown(time.Second, "Your share of this gateway's time is used up. Send fewer requests at once.")
	}
	return err
}

// spendOnRequest charges the request itself, unless that is done.
func (c *call) spendOnRequest() error {
	if c.costs.begun {
		return nil
	}
	c.costs.begun = true
	if conn := connectionOf(c.ctx); conn != nil {
		if payer := conn.handshakePayer.Swap(nil); payer != nil { // else a lone client would be two
			c.s.governor.Reassign(*payer, c.owner(), handshakeCost)
		}
	}
	return c.spendToBegin(requestCost + textFactor*int64(len(c.r.RequestURI)))
}

// spendOnText charges documents by the memory that they may need. observe refunds what was too much.
func (c *call) spendOnText(memory int64) error {
	if memory <= downloadBytes+uploadBytes || c.bulk != nil {
		return nil
	}
	c.costs.estimate += memory
	return c.spendToBegin(memory)
}

// A large setting of a bucket is parsed, stored and copied to the partitions in steps that no pacing can divide,
// and two for one bucket make each other begin again. So a client has one in progress at a time.
const (
	largeSettingBytes = 64 * ashlar.KiB
	settingShare      = 100
)

// newSettingBudget allows a second client. Only the memory for requests bounds its queue.
func newSettingBudget() *fairshare.Budget {
	return fairshare.New(2*settingShare, math.MaxInt32, patience)
}

// awaitSettingTurn is for a document that has arrived, so that no slow client holds a turn.
func (c *call) awaitSettingTurn(doc []byte) (err error) {
	if len(doc) > largeSettingBytes && c.route != nil && c.route.on == onBucket && c.route.method == http.MethodPut {
		c.costs.turn, err = c.s.settings.Take(c.ctx, c.owner(), settingShare)
	}
	return c.busyAsSlowDown(err)
}

// spendOnBytes takes steps that grow while their waits are short. In small ones, a client's uploads would advance
// together, and then all write their stripes at once.
func (c *call) spendOnBytes(n int) error {
	if c.costs.uncharged.Add(int64(n)) < transferStep {
		return nil
	}
	advance, before := min(c.costs.advance.Load(), c.bytesLeft(n)), c.costs.waited.Load()
	err := c.spend(c.r.Context(), c.costs.uncharged.Swap(-advance)+advance)
	switch waited := time.Duration(c.costs.waited.Load() - before); {
	case err != nil: // it was not paid
		c.costs.uncharged.Add(advance)
	case waited < patience/4:
		c.costs.advance.Store(min(2*advance+transferStep, advanceMax))
	case waited > patience/2:
		c.costs.advance.Store(advance / 2)
	}
	return err
}

// bytesLeft returns how much of a body follows the n bytes that are being charged, as far as that is known.
func (c *call) bytesLeft(n int) int64 {
	if c.r.ContentLength > 0 {
		return max(c.r.ContentLength-c.received.bytes.Load(), 0)
	} else if c.r.Method != http.MethodGet {
		return advanceMax // of a copy
	}
	length, _ := strconv.ParseInt(c.w.Header().Get("Content-Length"), 10, 64) // 0 without one
	return max(length-c.bytesOut-int64(n), 0)
}

// eachCharged is each for the objects of a batch. They see the end of the call's context by themselves.
func (c *call) eachCharged(n, atOnce int, do func(i int)) {
	ctx := c.ctx
	each(n, atOnce, func(i int) {
		_ = c.spend(ctx, requestCost)
		do(i)
	})
}

// governed returns a reader whose bytes cost what those of a body do.
func (c *call) governed(src io.ReadCloser) io.ReadCloser { return governedReader{src, c} }

type governedReader struct {
	io.ReadCloser
	c *call
}

func (r governedReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if gone := r.c.spendOnBytes(n); gone != nil {
		return n, gone
	}
	return n, err
}

// observe tells the governor of a call that has ended.
func (c *call) observe(took time.Duration) {
	bytes := c.received.bytes.Load() + c.bytesOut
	if excess := max(c.costs.estimate-textFactor*bytes, 0) + max(-c.costs.uncharged.Load(), 0); excess > 0 {
		c.s.governor.Refund(c.owner(), excess)
	}
	missing := c.status == http.StatusNotFound && c.r.ContentLength == 0 // dropping a body takes the client's time
	if c.route == nil || c.bulk != nil || bytes > observedBytesMax || c.cut || c.status >= http.StatusBadRequest && !missing {
		return
	}
	switch op := c.route.op; op {
	case "GetObject", "HeadObject", "PutObject", "UploadPart", "DeleteObject", "HeadBucket", "ListObjects", "ListObjectsV2":
		if missing {
			op = "missing"
		}
		own := c.waited + c.sending + time.Duration(c.received.wait.Load()+c.costs.waited.Load())
		c.s.governor.Observe(governor.Observation{Client: c.owner(), Operation: op, Bytes: bytes, Began: c.started,
			Took: took - own, Alone: c.costs.alone && c.s.inflight.Load() == 0})
	}
}

// withChargedHandshakes returns settings with which each handshake is charged to its address.
func (s *Server) withChargedHandshakes(settings *tls.Config) *tls.Config {
	charged := settings.Clone()
	charged.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		conn := budgeted(hello.Conn)
		conn.share.Use(conn.stranger) // else the handshakes whose turn is next would be closed first
		defer conn.share.Idle()
		address, _, _ := net.SplitHostPort(hello.Conn.RemoteAddr().String()) // by the PROXY protocol, if any
		payer := fairshare.Client{Account: connecting, User: address}
		conn.handshakePayer.Store(&payer)
		for range handshakeWaits { // it then goes on, because TLS has no SlowDown
			if _, err := s.governor.Spend(hello.Context(), payer, handshakeCost); !errors.Is(err, fairshare.ErrBusy) {
				break
			}
		}
		if err := hello.Context().Err(); err != nil || settings.GetConfigForClient == nil {
			return nil, err
		}
		return settings.GetConfigForClient(hello)
	}
	return charged
}
