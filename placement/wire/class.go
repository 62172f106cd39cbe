package wire

import (
	"errors"
	"fmt"

	"ashlar"
	"ashlar/placement/topology"
)

func fromTables(m *topology.Map) (all []*Table) {
	for i, t := range m.Tables {
		w := &Table{Class: t.Class, ForSmall: t.ForSmall, Medium: uint32(t.Medium), SmallMax: t.SmallMax, StripeBytes: t.StripeBytes}
		if i > 0 {
			w.Large, w.Small = t.Large.String(), t.Small.String()
		}
		for _, f := range t.Former {
			w.Former = append(w.Former, &FormerCode{Code: f.Code.String(), Since: uint64(f.Since)})
		}
		all = append(all, w)
	}
	return all
}

func toClassTables(tables []*Table) (all []topology.Table, err error) {
	if len(tables) > topology.TablesMax {
		return nil, fmt.Errorf("%d tables", len(tables))
	}
	for i, w := range tables {
		t := topology.Table{
			Class: w.GetClass(), ForSmall: w.GetForSmall(), Medium: topology.Medium(w.GetMedium()), SmallMax: w.GetSmallMax(), StripeBytes: w.GetStripeBytes(),
		}
		if i > 0 {
			err = errors.Join(t.Large.UnmarshalText([]byte(w.GetLarge())), t.Small.UnmarshalText([]byte(w.GetSmall())))
		}
		for _, f := range w.GetFormer() {
			code, failure := ashlar.ParseCode(f.GetCode())
			t.Former, err = append(t.Former, topology.Former{Code: code, Since: ashlar.Epoch(f.GetSince())}), errors.Join(err, failure)
		}
		if err != nil {
			return nil, fmt.Errorf("table %d: %w", i, err)
		}
		all = append(all, t)
	}
	return all, nil
}
