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

// selfTestFailed reports whether a self-test has failed, and no extended one has passed since.
func selfTestFailed(output []byte, exitStatus int) bool {
	log := append(scsiSelfTests(output), nvmeSelfTests(output)...)
	for _, test := range log {
		if test.failed {
			return true
		}
		if test.extended && test.passed {
			return false
		}
	}
	return exitStatus&selfTestErrors != 0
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
