package series

import "time"

// Shipped returns the setting that ships and that the benchmark is run at. It
// was chosen on the 33 series of the Numenta Anomaly Benchmark at hand, as the
// one whose neighbors within a tenth of every number score best on average, and
// then rounded; docs/analysis/accuracy.md says what a choice on one half of them is worth
// on the other. No view of the shift of the mean is in it: level and habit see
// what it sees.
func Shipped() Config {
	return Config{
		Weights:   [views]float64{level: 0.5, jump: 0.6, season: 0.55, unrest: 0.8, relative: 1.2, habit: 1},
		HalfLife:  4000,
		Alpha:     1.2,
		Prior:     1.5,
		Fast:      20,
		Slow:      4000,
		Slots:     24,
		Usual:     30,
		Lately:    18,
		Floor:     0.025,
		Smooth:    0.7,
		Threshold: 6,
		Habitual:  1,
		Pause:     190,
		Rest:      16 * time.Hour,
		Warm:      150,
	}
}
