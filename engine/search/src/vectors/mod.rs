//! Vector search primitives: distance metrics, scalar quantization and IVF centroids.
//!
//! An index stores each vector with one byte per dimension, in the list of its nearest centroid.
//! Floating-point operations run in a fixed order, so they give the same bits on every machine.

mod centers;
mod kernel;
mod packed;

pub use centers::{VectorCenters, choose_list_count, train};
pub use packed::{DistanceBounds, PackedVector, QuantizedQuery};

/// The maximum number of dimensions.
pub const DIMENSIONS_MAX: usize = 4_096;
/// The number of independent partial sums in an inner product.
const LANES: usize = 8;

/// A distance metric for vectors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum VectorDistance {
    /// Cosine distance: 0 for the same direction, 1 for a right angle, and 2 for the opposite
    /// direction.
    #[default]
    Cosine,
    /// The negated inner product, so that less is nearer.
    Product,
    /// Euclidean (L2) distance.
    Euclidean,
}

impl VectorDistance {
    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cosine => "cosine",
            Self::Product => "product",
            Self::Euclidean => "euclidean",
        }
    }

    /// The distance with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Cosine, Self::Product, Self::Euclidean].into_iter().find(|it| it.name() == name)
    }

    /// The distance between two vectors of the same length.
    pub fn between(self, a: &[f32], b: &[f32]) -> f32 {
        match self {
            Self::Cosine => {
                self.derive_from_product(dot_product(a, b), (dot_product(a, a), dot_product(b, b)))
            }
            Self::Product => -dot_product(a, b),
            Self::Euclidean => {
                let squares = a.iter().zip(b).map(|(a, b)| (a - b) * (a - b));
                squares.sum::<f32>().sqrt()
            }
        }
    }

    /// The distance of two vectors with this inner product and these squared norms.
    #[inline]
    fn derive_from_product(self, product: f32, (a, b): (f32, f32)) -> f32 {
        match self {
            Self::Cosine => {
                let lengths = a.sqrt() * b.sqrt();
                if lengths > 0.0 { 1.0 - product / lengths } else { 1.0 }
            }
            Self::Product => -product,
            Self::Euclidean => (a + b - 2.0 * product).max(0.0).sqrt(),
        }
    }
}

/// Whether the components are small enough that no distance overflows.
pub fn is_measurable(vector: &[f32]) -> bool {
    dot_product(vector, vector) < f32::MAX / 8.0
}

/// The inner product, in eight partial sums that the compiler vectorizes without reordering.
pub(crate) fn dot_product(a: &[f32], b: &[f32]) -> f32 {
    let mut sums = [0.0_f32; LANES];
    // The compiler vectorizes only chunks of a known length.
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    for (a, b) in a.iter().zip(b) {
        for (sum, (a, b)) in sums.iter_mut().zip(a.iter().zip(b)) {
            *sum += a * b;
        }
    }
    for (sum, (a, b)) in sums.iter_mut().zip(a_rest.iter().zip(b_rest)) {
        *sum += a * b;
    }
    sums.into_iter().sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Index entries and IVF lists depend on these exact bits.
    #[test]
    fn inner_product_is_added_in_one_order() {
        for length in [0, 1, 7, 8, 9, 16, 383, 384] {
            let numbers = |factor: f32| -> Vec<f32> {
                (0..length).map(|at| (at as f32 * factor).sin()).collect()
            };
            let (a, b) = (numbers(0.7), numbers(1.3));
            let mut sums = [0.0_f32; 8];
            for (at, (a, b)) in a.iter().zip(&b).enumerate() {
                sums[at % 8] += a * b;
            }
            let expected: f32 = sums.into_iter().sum();
            assert_eq!(dot_product(&a, &b).to_bits(), expected.to_bits(), "{length} numbers");
        }
    }
}
