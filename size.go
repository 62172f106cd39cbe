package ashlar

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// FormatSize prints bytes in binary units: 512 B, 1.5 MiB, 4.0 GiB.
func FormatSize[T ~int | ~int64 | ~uint64](n T) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	v, unit := float64(n)/1024, 0
	for ; v >= 1023.95 && unit < len(units)-1; unit++ {
		v /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", v, units[unit])
}

const sizeMax = 1 << 60

var sizeUnits = []struct {
	suffix string
	bytes  int64
}{
	{"KiB", KiB}, {"MiB", MiB}, {"GiB", GiB}, {"TiB", TiB},
	{"Ki", KiB}, {"Mi", MiB}, {"Gi", GiB}, {"Ti", TiB},
	{"kB", 1e3}, {"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12},
	{"K", KiB}, {"M", MiB}, {"G", GiB}, {"T", TiB}, {"B", 1}, {"", 1},
}

// ParseSize reads a positive number of bytes, with or without a unit. KiB to TiB are powers of two,
// and so are Ki to Ti and K to T. kB (or KB) to TB are powers of ten, as on the label of a disk.
// A fraction such as 1.5GiB is calculated exactly, and then rounded down to whole bytes.
func ParseSize(s string) (int64, error) {
	for _, u := range sizeUnits {
		number, ok := strings.CutSuffix(s, u.suffix)
		if !ok {
			continue
		}
		// A float64 has too few digits for the value, but it bounds the exponent.
		number = strings.TrimSpace(number)
		if rough, err := strconv.ParseFloat(number, 64); err != nil || rough <= 0 {
			break
		}
		n, ok := new(big.Rat).SetString(number)
		if !ok || u.bytes == 1 && !n.IsInt() {
			break
		}
		n.Mul(n, big.NewRat(u.bytes, 1))
		bytes := new(big.Int).Quo(n.Num(), n.Denom()) // 1.1GiB is no whole number of bytes
		if bytes.Sign() == 0 || bytes.Cmp(big.NewInt(sizeMax)) > 0 {
			break
		}
		return bytes.Int64(), nil
	}
	return 0, fmt.Errorf("size %q: want a number and a unit, for example 4GiB or 500MB, from 1 byte to %dTiB", s, sizeMax/TiB)
}

// ExactSize prints a setting so that ParseSize reads it back. Measured sizes use FormatSize.
func ExactSize(n int64) string {
	for i := 3; i >= 0; i-- {
		if unit := sizeUnits[i].bytes; n >= unit && n%unit == 0 {
			return fmt.Sprintf("%d%s", n/unit, sizeUnits[i].suffix)
		}
	}
	return strconv.FormatInt(n, 10)
}
