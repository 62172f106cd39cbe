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
