//! The centroids of an IVF index. A search reads only the lists (called groups in the code) of the
//! nearest centroids.

use super::{PackedVector, dot_product};

/// The number of k-means iterations.
const ROUNDS: usize = 5;

/// The maximum size of an index's centroids, which its definition stores.
const CENTERS_BYTES_MAX: usize = 512 << 10;

/// The centroids of an index, as concatenated unit vectors.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VectorCenters {
    dimensions: usize,
    numbers: Vec<f32>,
}

impl VectorCenters {
    /// Decodes the output of [`VectorCenters::to_bytes`].
    pub fn from_bytes(dimensions: usize, bytes: &[u8]) -> Option<Self> {
        let packed = bytes.chunks_exact(PackedVector::bytes_of(dimensions));
        if dimensions == 0 || !packed.remainder().is_empty() {
            return None;
        }
        let centers = packed.map(PackedVector::unpack).collect::<Option<Vec<_>>>()?;
        Some(Self { dimensions, numbers: centers.concat() })
    }

    /// Encodes the centroids. They are quantized to save space, because every change to the
    /// collection's definition includes them.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.numbers.chunks_exact(self.dimensions.max(1)).flat_map(PackedVector::pack).collect()
    }

    /// The number of centroids.
    pub fn len(&self) -> usize {
        self.numbers.len() / self.dimensions.max(1)
    }

    /// Whether there are none, so that all vectors are in one list.
    pub fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    /// Returns the number of the list whose centroid is closest in direction to `vector`.
    pub fn group_of(&self, vector: &[f32]) -> u16 {
        let mut best = (0, f32::NEG_INFINITY);
        for (group, center) in self.numbers.chunks_exact(self.dimensions.max(1)).enumerate() {
            let similarity = dot_product(center, vector);
            if similarity > best.1 {
                best = (group, similarity);
            }
        }
        best.0 as u16
    }

    /// All lists, starting with the most similar to `vector`.
    pub fn nearest(&self, vector: &[f32]) -> Vec<u16> {
        let centers = self.numbers.chunks_exact(self.dimensions.max(1)).enumerate();
        let mut groups: Vec<(f32, u16)> =
            centers.map(|(group, center)| (dot_product(center, vector), group as u16)).collect();
        groups.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        if groups.is_empty() {
            vec![0]
        } else {
            groups.into_iter().map(|(_, group)| group).collect()
        }
    }
}

/// The number of lists for an index of `vectors` vectors, chosen so that a search compares about as
/// many centroids as vectors.
pub fn choose_list_count(vectors: u64, dimensions: usize) -> usize {
    let capacity = CENTERS_BYTES_MAX / PackedVector::bytes_of(dimensions);
    (2 * vectors.isqrt() as usize).min(capacity).clamp(1, usize::from(u16::MAX))
}

/// Trains `groups` centroids on `sample` with k-means.
pub fn train(dimensions: usize, sample: &[Vec<f32>], groups: usize) -> VectorCenters {
    let sample: Vec<Vec<f32>> = sample.iter().map(|vector| normalize(vector)).collect();
    let groups = groups.min(sample.len());
    // Start with evenly spaced vectors of the sample.
    let first = (0..groups).flat_map(|group| sample[group * sample.len() / groups].iter().copied());
    let mut centers = VectorCenters { dimensions, numbers: first.collect() };
    for _ in 0..ROUNDS {
        let mut sums = vec![0.0_f32; centers.numbers.len()];
        for vector in &sample {
            let group = usize::from(centers.group_of(vector)) * dimensions;
            let sum = &mut sums[group..group + dimensions];
            sum.iter_mut().zip(vector).for_each(|(sum, number)| *sum += number);
        }
        for (center, sum) in
            centers.numbers.chunks_exact_mut(dimensions).zip(sums.chunks_exact(dimensions))
        {
            // A centroid without vectors is unchanged.
            if dot_product(sum, sum) > 0.0 {
                center.copy_from_slice(&normalize(sum));
            }
        }
    }
    centers
}

fn normalize(vector: &[f32]) -> Vec<f32> {
    let length = dot_product(vector, vector).sqrt();
    vector.iter().map(|number| if length > 0.0 { number / length } else { 0.0 }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn centers_lie_among_similar_vectors() {
        let directions = [[1.0, 0.0, 0.1], [0.0, 1.0, 0.1], [0.1, 0.0, 1.0]];
        let sample: Vec<Vec<f32>> = (0..300)
            .map(|n| {
                let shift = (n / 3) as f32 / 1_000.0;
                directions[n % 3].iter().map(|number| number + shift).collect()
            })
            .collect();
        let centers = train(3, &sample, 3);
        assert_eq!(centers.len(), 3);
        let groups: std::collections::BTreeSet<u16> =
            directions.iter().map(|direction| centers.group_of(direction)).collect();
        assert_eq!(groups.len(), 3);
        let stored = VectorCenters::from_bytes(3, &centers.to_bytes()).unwrap();
        assert_eq!(VectorCenters::from_bytes(3, &stored.to_bytes()), Some(stored.clone()));
        assert_eq!(stored.group_of(&directions[2]), centers.group_of(&directions[2]));
        assert_eq!(centers.nearest(&directions[1])[0], centers.group_of(&directions[1]));
        assert_eq!(VectorCenters::default().nearest(&directions[1]), [0]);
    }
}
