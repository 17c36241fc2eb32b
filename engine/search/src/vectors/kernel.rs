//! The inner product of a quantized query and a quantized vector, which dominates a search.
//!
//! The instruction set is selected at run time. The arithmetic is in integers, so every kernel
//! returns the same result, and replicas on different CPUs rank vectors identically.

/// Returns the largest absolute value that a query's components can have without overflowing the
/// `i32` inner product.
pub(super) fn find_magnitude_max(dimensions: usize) -> i16 {
    let code_magnitude_max = usize::from(i8::MIN.unsigned_abs());
    let magnitude = i32::MAX as usize / code_magnitude_max / dimensions.max(1);
    i16::try_from(magnitude).unwrap_or(i16::MAX)
}

/// The inner product of `query` and `codes`, which are signed bytes. Both have the same length, and
/// `query` respects [`find_magnitude_max`].
#[inline]
#[allow(unsafe_code, reason = "calls a function that is compiled for a detected CPU feature")]
pub(super) fn multiply(query: &[i16], codes: &[u8]) -> i32 {
    debug_assert_eq!(query.len(), codes.len());
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        // SAFETY: the CPU supports AVX2.
        return unsafe { multiply_avx2(query, codes) };
    }
    multiply_portable(query, codes)
}

/// The compiler vectorizes this loop with the target's baseline instructions, such as NEON.
fn multiply_portable(query: &[i16], codes: &[u8]) -> i32 {
    query.iter().zip(codes).map(|(number, code)| i32::from(*number) * i32::from(*code as i8)).sum()
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
#[allow(unsafe_code, reason = "SIMD loads take raw pointers")]
fn multiply_avx2(query: &[i16], codes: &[u8]) -> i32 {
    use std::arch::x86_64::{
        _mm_add_epi32, _mm_cvtsi128_si32, _mm_hadd_epi32, _mm_loadu_si128, _mm256_add_epi32,
        _mm256_castsi256_si128, _mm256_cvtepi8_epi16, _mm256_extracti128_si256, _mm256_loadu_si256,
        _mm256_madd_epi16, _mm256_setzero_si256,
    };

    let (query, query_rest) = query.as_chunks::<16>();
    let (codes, codes_rest) = codes.as_chunks::<16>();
    let mut sums = _mm256_setzero_si256();
    for (query, codes) in query.iter().zip(codes) {
        // SAFETY: the loads read 32 and 16 bytes, the sizes of the arrays, and need no alignment.
        let (query, codes) = unsafe {
            (_mm256_loadu_si256(query.as_ptr().cast()), _mm_loadu_si128(codes.as_ptr().cast()))
        };
        sums = _mm256_add_epi32(sums, _mm256_madd_epi16(query, _mm256_cvtepi8_epi16(codes)));
    }
    let four = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums));
    let two = _mm_hadd_epi32(four, four);
    _mm_cvtsi128_si32(_mm_hadd_epi32(two, two)) + multiply_portable(query_rest, codes_rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vectors::DIMENSIONS_MAX;

    fn check(query: &[i16], codes: &[u8]) {
        let products = query.iter().zip(codes).map(|(a, b)| i64::from(*a) * i64::from(*b as i8));
        let expected: i64 = products.sum();
        assert_eq!(i64::from(multiply(query, codes)), expected, "{} dimensions", query.len());
        assert_eq!(i64::from(multiply_portable(query, codes)), expected);
    }

    #[test]
    fn kernels_are_exact_and_never_overflow() {
        for dimensions in (0..70).chain([383, 384, 512, 513, 1_536, DIMENSIONS_MAX]) {
            let magnitude = find_magnitude_max(dimensions);
            let query: Vec<i16> = (0..dimensions)
                .map(|at| ((at as f32 * 0.7).sin() * f32::from(magnitude)) as i16)
                .collect();
            let codes: Vec<u8> = (0..=dimensions).map(|at| (at * 37) as u8).collect();
            // The second slice is not aligned.
            check(&query, &codes[..dimensions]);
            check(&query, &codes[1..]);
            for extreme in [magnitude, -magnitude] {
                check(&vec![extreme; dimensions], &vec![i8::MIN as u8; dimensions]);
            }
        }
    }
}
