package series

import "time"

// Shipped returns the production settings, which the benchmark also uses. They were tuned on the 33 available series of
// the Numenta Anomaly Benchmark, and then rounded. The tuning maximized the average score as each parameter varied by
// up to 10%. See docs/analysis/accuracy.md for the result of tuning on one half and testing on the other. The shift
// view is disabled, because the level and habit views detect the same anomalies.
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
