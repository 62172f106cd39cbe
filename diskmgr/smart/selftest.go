package smart

import (
	"encoding/json"
	"fmt"
)

// selfTestErrors is the bit of smartctl's exit status for a failure in the self-test log. For ATA,
// it ignores failures from before a passed extended test. For SCSI it counts those too, and for
// NVMe it is never set, so their logs are evaluated here by ATA's rule.
const selfTestErrors = 1 << 7

// selfTest is an entry of a self-test log. An aborted or running test has neither passed nor failed.
type selfTest struct{ extended, passed, failed bool }

// code is how smartctl prints a number that has a name.
type code struct {
	Value int `json:"value"`
}

// selfTestFailed reports whether a self-test has failed, and no extended one has passed since. That is
// not known if the log shows neither: it may be unreadable, or newer tests may have displaced the failure.
func selfTestFailed(output []byte, exitStatus int) (failed, known bool) {
	for _, test := range append(scsiSelfTests(output), nvmeSelfTests(output)...) {
		if test.failed || test.extended && test.passed {
			return test.failed, true
		}
	}
	failed = exitStatus&selfTestErrors != 0
	return failed, failed || ataExtendedTestPassed(output)
}

// ataExtendedTestPassed reports whether the log of an ATA disk has such a test, at any place.
func ataExtendedTestPassed(output []byte) bool {
	const extended, captive = 0x02, 0x80
	var fields struct {
		Log struct {
			Standard struct {
				Table []struct {
					Type   code `json:"type"`
					Status code `json:"status"`
				} `json:"table"`
			} `json:"standard"`
		} `json:"ata_smart_self_test_log"`
	}
	if json.Unmarshal(output, &fields) != nil {
		return false
	}
	for _, entry := range fields.Log.Standard.Table {
		if entry.Type.Value&^captive == extended && entry.Status.Value>>4 == 0 {
			return true
		}
	}
	return false
}

// scsiSelfTests returns the log of a SCSI disk, newest first. The numbers are from SPC-3, 7.2.10.
func scsiSelfTests(output []byte) (log []selfTest) {
	const backgroundLong, foregroundLong = 2, 6
	var fields map[string]json.RawMessage
	if json.Unmarshal(output, &fields) != nil {
		return nil
	}
	for {
		var entry struct {
			Type   code `json:"code"`
			Result code `json:"result"`
		}
		if json.Unmarshal(fields[fmt.Sprint("scsi_self_test_", len(log))], &entry) != nil {
			return log
		}
		log = append(log, selfTest{
			extended: entry.Type.Value == backgroundLong || entry.Type.Value == foregroundLong,
			passed:   entry.Result.Value == 0,
			failed:   3 <= entry.Result.Value && entry.Result.Value <= 7,
		})
	}
}

// nvmeSelfTests returns the log of an NVMe disk, newest first. The numbers are those of log page 6.
func nvmeSelfTests(output []byte) (log []selfTest) {
	const extended = 2
	var fields struct {
		Log struct {
			Table []struct {
				Type   code `json:"self_test_code"`
				Result code `json:"self_test_result"`
			} `json:"table"`
		} `json:"nvme_self_test_log"`
	}
	if json.Unmarshal(output, &fields) != nil {
		return nil
	}
	for _, entry := range fields.Log.Table {
		log = append(log, selfTest{
			extended: entry.Type.Value == extended,
			passed:   entry.Result.Value == 0,
			failed:   5 <= entry.Result.Value && entry.Result.Value <= 7,
		})
	}
	return log
}
