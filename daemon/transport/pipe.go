package transport

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"ashlar"
)

// A pipe is one connection that carries many short calls at once, so that they share system calls
// and TLS records. It begins as POST /bytes/1/pipe with the response 101. Then both sides send
// packets, with little-endian numbers:
//
//	u32 length of the body | u32 CRC-32C of all that follows | u32 id of the call | u8 type | body
//
// A request's body is its timeout and its class (classOf) as varints, its arguments and its payload.
// Each request gets exactly one response, in any order, even if it was cancelled. A pipe is only a shortcut:
// each of its calls also exists in HTTP or gRPC, which serve whenever there is no pipe.
const (
	// PipeCall is the name of the call that opens a pipe.
	PipeCall     = "pipe"
	packetHeader = 13
	// PipeBytesMax is the longest payload of a request or a read: 16 KiB with encryption's tag, and
	// short enough to delay no other call.
	PipeBytesMax = 17 * ashlar.KiB
	// pipeRequestBytesMax leaves space for the arguments.
	pipeRequestBytesMax = PipeBytesMax + 4*ashlar.KiB
	// pipeResultBytesMax bounds a response, as gRPC does for the same call.
	pipeResultBytesMax = 24 * ashlar.MiB
	// pipeCallsMax bounds the requests without a response.
	pipeCallsMax = 512
	// pipeQueueBytes is how much may wait for the socket before responses wait too.
	pipeQueueBytes = 256 * ashlar.KiB
)

// PacketType is sent to other hosts: append new values, and never reorder them.
type PacketType uint8

const (
	packetResult  PacketType = iota
	packetFailure            // u8 kind, text
	packetUnknown            // the response to a type of a later release: nothing was done
	packetPing               // is sent back at once
	packetCancel
	// FirstCall and the types after it identify calls.
	FirstCall
)

// packet is a header and a body. Whoever gets one releases it.
type packet struct{ b []byte }

var packets = sync.Pool{New: func() any { return &packet{b: make([]byte, 0, 5*ashlar.KiB)} }}

// newPacket returns a packet with an empty body.
func newPacket() *packet {
	p := packets.Get().(*packet)
	p.b = p.b[:packetHeader]
	return p
}

// detach releases the packet, and returns a copy of its body.
func (p *packet) detach() []byte {
	defer p.release()
	return slices.Clone(p.body())
}

func (p *packet) release() {
	if cap(p.b) <= 2*pipeRequestBytesMax {
		packets.Put(p)
	}
}

func (p *packet) id() uint32       { return binary.LittleEndian.Uint32(p.b[8:]) }
func (p *packet) kind() PacketType { return PacketType(p.b[12]) }
func (p *packet) body() []byte     { return p.b[packetHeader:] }

// extend lengthens the body by n bytes of any value, and returns them.
func (p *packet) extend(n int) []byte {
	at := len(p.b)
	p.b = slices.Grow(p.b, n)[:at+n]
	return p.b[at:]
}

// seal fills in the header.
func (p *packet) seal(id uint32, kind PacketType) {
	binary.LittleEndian.PutUint32(p.b, uint32(len(p.body())))
	binary.LittleEndian.PutUint32(p.b[8:], id)
	p.b[12] = byte(kind)
	binary.LittleEndian.PutUint32(p.b[4:], Sum(p.b[8:]))
}

// readPacket returns a verified packet. After an error the connection is of no use.
func readPacket(r io.Reader, bodyBytesMax uint32) (*packet, error) {
	p := newPacket()
	if _, err := io.ReadFull(r, p.b); err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint32(p.b)
	if n > bodyBytesMax {
		return nil, fmt.Errorf("a packet of %d bytes", n)
	}
	if _, err := io.ReadFull(r, p.extend(int(n))); err != nil {
		return nil, err
	}
	if Sum(p.b[8:]) != binary.LittleEndian.Uint32(p.b[4:]) {
		return nil, errSum
	}
	return p, nil
}

// outbox sends the packets of many goroutines in few writes. If a write fails, it closes the
// connection, which ends the reader too.
type outbox struct {
	conn  net.Conn
	wake  chan struct{} // capacity 1; never closed
	ended chan struct{} // closed by close

	mu struct {
		sync.Mutex
		queued  []byte
		writing bool // one goroutine is responsible for writing what is queued, and owns spare
		closed  bool
	}
	drained sync.Cond
	spare   []byte
}

func newOutbox(conn net.Conn) *outbox {
	o := &outbox{conn: conn, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	o.drained.L = &o.mu
	go o.run() // ends with close
	return o
}

// send queues a sealed packet and releases it. The sender of the only call under way writes it
// itself: that saves a handoff, and the socket is empty.
func (o *outbox) send(p *packet, alone bool) {
	o.mu.Lock()
	first := !o.mu.writing
	if !o.mu.closed {
		o.mu.queued, o.mu.writing = append(o.mu.queued, p.b...), true
	}
	first = first && !o.mu.closed
	o.mu.Unlock()
	p.release()
	if first && (!alone || o.write()) {
		o.wake <- struct{}{}
	}
}

// signal sends a packet without a body.
func (o *outbox) signal(id uint32, kind PacketType) {
	p := newPacket()
	p.seal(id, kind)
	o.send(p, false)
}

// await waits while the peer does not take what is queued.
func (o *outbox) await() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.mu.queued) > pipeQueueBytes {
		o.drained.Wait()
	}
}

func (o *outbox) run() {
	for {
		select {
		case <-o.ended:
			return
		case <-o.wake:
		}
		for more := true; more; more = o.write() {
			runtime.Gosched() // goroutines that are ready to run add their packets first
		}
	}
}

// write sends what is queued. It reports whether more was queued meanwhile; the caller is then still
// responsible for having that written.
func (o *outbox) write() (more bool) {
	o.mu.Lock()
	batch := o.mu.queued
	o.mu.queued, o.spare = o.spare, nil
	o.drained.Broadcast()
	o.mu.Unlock()
	err := o.conn.SetWriteDeadline(time.Now().Add(stallMax))
	if err == nil {
		_, err = o.conn.Write(batch)
	}
	if err != nil {
		o.close()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if cap(batch) <= pipeQueueBytes {
		o.spare = batch[:0]
	}
	o.mu.writing = len(o.mu.queued) > 0
	return o.mu.writing
}

// close drops what is queued and closes the connection.
func (o *outbox) close() {
	o.mu.Lock()
	again := o.mu.closed
	o.mu.queued, o.mu.closed = nil, true
	o.drained.Broadcast()
	o.mu.Unlock()
	if !again {
		close(o.ended)
		o.conn.Close()
	}
}
