package smart

import (
	"fmt"
	"testing"
)

func wearAttribute(id int, name string, value, raw int) string {
	return fmt.Sprintf(`{"id":%d,"name":%q,"value":%d,"raw":{"value":%d}}`, id, name, value, raw)
}

func indicator(percent int) string { return deviceStatistic(7, 8, fmt.Sprint(percent)) }

func TestWear(t *testing.T) {
	wearout := func(value, raw int) string { return wearAttribute(233, "Media_Wearout_Indicator", value, raw) }
	left := func(value, raw int) string { return attributes(wearAttribute(231, "SSD_Life_Left", value, raw)) }
	leveling := func(value int) string { return wearAttribute(177, "Wear_Leveling_Count", value, 1379) }
	for name, test := range map[string]struct {
		fields []string
		want   int64
	}{
		"only the indicator":                  {[]string{indicator(130)}, 130},
		"the indicator is preferred":          {[]string{indicator(20), left(70, 0)}, 20},
		"the attribute is constant":           {[]string{indicator(102), attributes(wearout(100, 0))}, 102},
		"the indicator lags":                  {[]string{indicator(60), attributes(wearout(1, 0))}, 99},
		"the indicator is always 255":         {[]string{indicator(255), attributes(wearout(97, 0))}, 3},
		"255 is confirmed":                    {[]string{indicator(255), attributes(wearout(1, 0))}, 255},
		"255 alone":                           {[]string{indicator(255), `"endurance_used":{"current_percent":255}`}, Unknown},
		"an invalid indicator":                {[]string{deviceStatistic(7, 8, "null"), left(70, 0)}, 30},
		"a hard disk":                         {[]string{indicator(101), `"rotation_rate":7200`}, Unknown},
		"new, counting upward":                {[]string{indicator(0), left(1, 99)}, 0},
		"spent, the indicator is stuck at 0":  {[]string{indicator(0), attributes(wearout(1, 0))}, 99},
		"spent, the indicator has wrapped":    {[]string{indicator(3), attributes(leveling(1))}, 99},
		"spent, with the use as raw value":    {[]string{indicator(0), attributes(wearout(1, 100))}, 99},
		"spent, and 231 has no complement":    {[]string{indicator(0), left(1, 1)}, 99},
		"upward, known by the model":          {[]string{`"model_name":"SK hynix SC311 SATA 1TB"`, attributes(wearout(1, 100))}, 0},
		"spent, counting upward":              {[]string{indicator(98), left(98, 2)}, 98},
		"upward, known by the firmware":       {[]string{`"firmware_version":"SBFK71E0"`, left(98, 2)}, 98},
		"downward, with the same numbers":     {[]string{left(98, 2)}, 2},
		"not a percentage":                    {[]string{left(253, 1)}, Unknown},
		"a count of writes":                   {[]string{attributes(wearout(100, 5000))}, Unknown},
		"a count of writes, and the wear":     {[]string{attributes(wearout(100, 5000) + "," + leveling(1))}, 99},
		"SandForce with the default names":    {[]string{attributes(wearout(0, 5000) + "," + leveling(0))}, Unknown},
		"a count of writes, and a constant 0": {[]string{indicator(12), attributes(wearout(100, 5000) + "," + leveling(0))}, 12},
		"another meaning":                     {[]string{attributes(wearAttribute(177, "Wear_Range_Delta", 0, 3))}, Unknown},
	} {
		if f := parsed(t, 0, test.fields...); f.Wear != test.want {
			t.Errorf("%s: %d, want %d", name, f.Wear, test.want)
		}
	}
}

func TestWearThatWrapsAround(t *testing.T) {
	for used := range 600 {
		attribute := attributes(wearAttribute(202, "Percent_Lifetime_Remain", int(uint8(100-used)), used))
		for _, fields := range [][]string{{attribute}, {attribute, indicator(used % 256)}, {attribute, indicator(min(used, 255))}} {
			if f := parsed(t, 0, fields...); f.Wear != int64(used) {
				t.Fatalf("%s: %d, want %d", fields, f.Wear, used)
			}
		}
	}
}
