package buffer

import "testing"

func TestIdleBuffersMakeWayForChargedMemory(t *testing.T) {
	p := NewPool()
	defer p.Close()
	s := p.Share(2 * page)
	lease := s.TryLease(2 * page)
	buf, err := lease.Get(2 * page)
	if err != nil {
		t.Fatal(err)
	}
	lease.Close()
	if s.TryCharge(page) != nil {
		t.Fatal("a full share was charged")
	}
	buf.Release()
	refund := s.TryCharge(page)
	if p.total != page || s.Used() != page {
		t.Errorf("the pool has %d bytes, and %d are in use", p.total, s.Used())
	}
	refund()
	if p.total != 0 || s.Used() != 0 {
		t.Errorf("after the refund the pool has %d bytes, and %d are in use", p.total, s.Used())
	}
}

func TestLeaseChangesItsSize(t *testing.T) {
	s := NewPool().Share(4 * page)
	lease := s.TryLease(2 * page)
	buf, err := lease.Get(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ to, want int64 }{{5, 2}, {4, 4}, {0, 4}, {1, 1}, {3, 3}} {
		if ok := lease.TryResize(c.to * page); ok != (c.to == c.want) || lease.Bytes() != c.want*page || s.Used() != c.want*page {
			t.Errorf("to %d pages: %v, and %d bytes are used", c.to, ok, s.Used())
		}
	}
	buf.Release()
	lease.Close()
	if lease.TryResize(page) || s.TryLease(s.Budget()) == nil {
		t.Errorf("%d bytes are used after Close", s.Used())
	}
}
