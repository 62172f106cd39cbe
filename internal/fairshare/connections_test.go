package fairshare

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var heavy, light = Client{"heavy", "u"}, Client{"light", "u"}

func TestTheHeaviestClientLosesAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cs, open := NewConnections(6), map[string]*Connection{}
		var closed []string
		add := func(name string, users ...Client) {
			time.Sleep(time.Second)
			open[name] = cs.Add(Client{"unknown", "address"}, func() { closed = append(closed, name) })
			for _, c := range users {
				open[name].Use(c)
			}
		}
		add("light", light)
		open["light"].Idle()
		add("oldest request", heavy)
		add("idle longest", heavy)
		open["idle longest"].Idle()
		add("idle", heavy)
		open["idle"].Idle()
		add("request", heavy)
		add("newest request", heavy)
		add("a", light)
		add("b", Client{"third", "u"})
		add("silent 1")
		add("silent 2", Client{"fourth", "u"})
		if want := []string{"idle longest", "idle", "newest request"}; !slices.Equal(closed[:3], want) || len(closed) != 4 {
			t.Errorf("closed %q, want %q and one more", closed, want)
		}
		for _, c := range open {
			c.Remove()
			c.Use(light)
			c.Remove()
		}
		if b := cs.budget; b.free.amount != 6 || len(b.accounts)+len(cs.of) > 0 {
			t.Errorf("left: %d free, %d accounts, %d users", b.free.amount, len(b.accounts), len(cs.of))
		}
	})
}
