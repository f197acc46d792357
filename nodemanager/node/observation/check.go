package observation

import "fmt"

// CheckSettled verifies that every task that was counted as submitted is also counted as finished or failed. That holds
// whenever the node has no work.
func (ar *ActivityRecorder) CheckSettled() error {
	for record := range ar.Records().Jobs() {
		for _, f := range record.Share(nil, false, 0).GetFunctions() {
			if f.GetSubmitted() != f.GetFinished()+f.GetFailed() {
				return fmt.Errorf("the counts of a function do not add up: %v", f)
			}
		}
	}
	if left := len(ar.crashedConstructors); left > 0 {
		return fmt.Errorf("%d crashed constructors are left", left)
	}
	return nil
}
