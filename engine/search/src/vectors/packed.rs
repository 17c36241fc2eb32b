//! Scalar quantization: an index stores one byte per dimension, and a query estimates its distance
//! to those bytes with known error bounds.

use super::kernel::{find_magnitude_max, multiply};
use super::{VectorDistance, dot_product};

/// The size of the header: the squared norm and the quantization step, each as an `f32`. It is
/// followed by one *code* per dimension: the component divided by the step, as a signed byte.
const HEADER_BYTES: usize = 8;
/// The code of the component with the largest magnitude.
const CODE_MAX: f32 = 127.0;
/// The likely error of an inner product, in units of the quantization step times the norm of the
/// query. It is seven standard deviations if the components' rounding errors are independent.
const LIKELY_ERROR: f32 = 2.0;
/// The relative floating-point error of a sum of thousands of terms.
const SUM_ERROR: f32 = 1e-4;

/// The stored form of a quantized vector.
pub struct PackedVector;

impl PackedVector {
    /// The size of a packed vector with this many dimensions.
    pub const fn bytes_of(dimensions: usize) -> usize {
        HEADER_BYTES + dimensions
    }

    /// Quantizes a vector.
    pub fn pack(vector: &[f32]) -> Vec<u8> {
        let step = find_step(vector, CODE_MAX);
        let mut packed = Vec::with_capacity(Self::bytes_of(vector.len()));
        packed.extend_from_slice(&dot_product(vector, vector).to_be_bytes());
        packed.extend_from_slice(&step.to_be_bytes());
        packed.extend(vector.iter().map(|number| (number / step).round_ties_even() as i8 as u8));
        packed
    }

    /// The approximate components of a packed vector.
    pub fn unpack(packed: &[u8]) -> Option<Vec<f32>> {
        let (step, bytes) = packed.get(4..)?.split_first_chunk::<4>()?;
        let step = f32::from_be_bytes(*step);
        Some(bytes.iter().map(|byte| f32::from(*byte as i8) * step).collect())
    }
}

/// The quantization step that maps the component with the largest magnitude to `code_max`.
fn find_step(vector: &[f32], code_max: f32) -> f32 {
    let greatest = vector.iter().fold(0.0_f32, |most, number| most.max(number.abs()));
    if greatest > 0.0 { greatest / code_max } else { 1.0 }
}

/// The distance to a packed vector.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DistanceBounds {
    /// The estimate.
    pub about: f32,
    /// The lower bound of the true distance.
    pub least: f32,
    /// The upper bound of the true distance.
    pub most: f32,
}

/// A query vector, quantized to 16 bits per dimension for comparison with packed vectors.
pub struct QuantizedQuery {
    distance: VectorDistance,
    codes: Vec<i16>,
    /// The quantization step.
    step: f32,
    /// The squared norm of the original query.
    squared_norm: f32,
    /// The error of an inner product that the packed vector causes, per unit of its step.
    error_per_step: f32,
    /// The error that the query's own quantization causes, per unit of the packed vector's norm.
    error_per_norm: f32,
}

impl QuantizedQuery {
    /// Quantizes a query. With `use_worst_case_bounds`, the bounds hold for all vectors. Otherwise
    /// they are narrower, and hold unless a vector's rounding errors correlate with the query.
    pub fn new(distance: VectorDistance, vector: &[f32], use_worst_case_bounds: bool) -> Self {
        let code_max = f32::from(find_magnitude_max(vector.len()));
        let step = find_step(vector, code_max);
        let quantize = |number: &f32| (number / step).round().clamp(-code_max, code_max) as i16;
        let codes: Vec<i16> = vector.iter().map(quantize).collect();
        let rounded = codes.iter().map(|code| f32::from(*code) * step);
        let residual: Vec<f32> = vector.iter().zip(rounded.clone()).map(|(a, b)| a - b).collect();
        let squared_norm = dot_product(vector, vector);
        // In the worst case, every packed component is off by half a step and the errors add up.
        let worst_case = rounded.map(f32::abs).sum::<f32>() / 2.0;
        let likely = LIKELY_ERROR * squared_norm.sqrt();
        let error_per_step =
            if use_worst_case_bounds { worst_case } else { worst_case.min(likely) };
        let error_per_norm = dot_product(&residual, &residual).sqrt();
        Self { distance, codes, step, squared_norm, error_per_step, error_per_norm }
    }

    /// The distance to a packed vector; `None` if that has a different number of dimensions.
    #[inline]
    pub fn estimate(&self, packed: &[u8]) -> Option<DistanceBounds> {
        let (squared_norm, rest) = packed.split_first_chunk::<4>()?;
        let (step, codes) = rest.split_first_chunk::<4>()?;
        if codes.len() != self.codes.len() {
            return None;
        }
        let (squared_norm, step) = (f32::from_be_bytes(*squared_norm), f32::from_be_bytes(*step));
        let product = multiply(&self.codes, codes) as f32 * self.step * step;
        let norm = squared_norm.sqrt();
        // The magnitude of the summed terms, to which the floating-point error is proportional.
        let sum = match self.distance {
            VectorDistance::Cosine | VectorDistance::Product => self.squared_norm.sqrt() * norm,
            VectorDistance::Euclidean => self.squared_norm + squared_norm,
        };
        let error = step * self.error_per_step + norm * self.error_per_norm + SUM_ERROR * sum;
        let to_distance = |product: f32| {
            self.distance.derive_from_product(product, (self.squared_norm, squared_norm))
        };
        // A larger inner product is a smaller distance.
        let (about, least, most) =
            (to_distance(product), to_distance(product + error), to_distance(product - error));
        Some(DistanceBounds { about, least, most })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packed_vectors_keep_their_distance(
            pairs in proptest::collection::vec((-1.0..1.0_f32, -1.0..1.0_f32), 16..200), scale in 0.001..1000.0_f32,
        ) {
            let (a, b): (Vec<f32>, Vec<f32>) = pairs.iter().map(|(a, b)| (a * scale, b * scale)).unzip();
            for distance in [VectorDistance::Cosine, VectorDistance::Product, VectorDistance::Euclidean] {
                let exact = distance.between(&a, &b);
                let bounds = QuantizedQuery::new(distance, &a, true).estimate(&PackedVector::pack(&b)).unwrap();
                prop_assert!(bounds.least <= exact && exact <= bounds.most, "{distance:?}: {exact} and {bounds:?}");
                let about = bounds.about;
                let size = (dot_product(&a, &a) * dot_product(&b, &b)).sqrt();
                let error = match distance {
                    VectorDistance::Cosine => (exact - about).abs(),
                    VectorDistance::Product => (exact - about).abs() / size,
                    VectorDistance::Euclidean => (exact * exact - about * about).abs() / size,
                };
                prop_assert!(error < 0.03, "{distance:?}: {exact} and {about}");
            }
        }
    }

    /// Rounding errors add up when they all have one sign, in the query or in the vector.
    #[test]
    fn certain_bounds_hold_for_biased_rounding() {
        for dimensions in [2, 17, 384, 4_096] {
            let build = |first: f32, rest: f32| -> Vec<f32> {
                (0..dimensions).map(|at| if at == 0 { first } else { rest }).collect()
            };
            let vectors = [build(1.0, 0.003_9), build(1.0, 1e-5), build(0.0, 1.0), build(0.0, 0.0)];
            for distance in
                [VectorDistance::Cosine, VectorDistance::Product, VectorDistance::Euclidean]
            {
                for a in &vectors {
                    let query = QuantizedQuery::new(distance, a, true);
                    for b in &vectors {
                        let bounds = query.estimate(&PackedVector::pack(b)).unwrap();
                        let exact = distance.between(a, b);
                        assert!(
                            (bounds.least..=bounds.most).contains(&exact),
                            "{distance:?} in {dimensions} dimensions: {exact} and {bounds:?}"
                        );
                    }
                }
            }
        }
    }
}
