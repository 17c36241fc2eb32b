//! Bentley and McIlroy's quicksort, which leaves equal items in the order that PostgreSQL does.
//!
//! `ts_rank` depends on that order: of `cat` and `cat:*`, it counts whichever is sorted first.

/// Lists up to this length are sorted stably.
const STABLE_ITEMS_MAX: usize = 6;
/// Lists up to this length take their middle item as the pivot.
const ONE_SAMPLE_ITEMS_MAX: usize = 7;
/// Lists up to this length take the median of three items, and longer ones of nine.
const THREE_SAMPLES_ITEMS_MAX: usize = 40;

/// Sorts pairs of a key and a value by their keys.
pub(super) fn sort_pairs<V>(items: &mut [(&str, V)]) {
    if items.len() <= STABLE_ITEMS_MAX || items.is_sorted_by_key(|item| item.0) {
        items.sort_by_key(|item| item.0);
        return;
    }
    let chosen = choose_pivot(items);
    items.swap(0, chosen);
    let pivot = items[0].0;

    // The list has five parts: equal, less (from `less_start`), unvisited (`low..high`), greater
    // (up to `greater_end`), and equal again.
    let length = items.len();
    let mut less_start = 1;
    let mut low = 1;
    let mut high = length;
    let mut greater_end = length;
    while low < high {
        if items[low].0 <= pivot {
            if items[low].0 == pivot {
                items.swap(less_start, low);
                less_start += 1;
            }
            low += 1;
        } else {
            high -= 1;
            if items[high].0 == pivot {
                greater_end -= 1;
                items.swap(high, greater_end);
            } else if items[high].0 < pivot {
                items.swap(low, high);
                low += 1;
            }
        }
    }

    // Move the equal items to the middle.
    let less_count = low - less_start;
    let greater_count = greater_end - high;
    swap_ends(&mut items[..low], less_start.min(less_count));
    swap_ends(&mut items[low..], greater_count.min(length - greater_end));
    sort_pairs(&mut items[..less_count]);
    sort_pairs(&mut items[length - greater_count..]);
}

/// Exchanges the first `count` items with the last `count`.
fn swap_ends<T>(items: &mut [T], count: usize) {
    let (front, back) = items.split_at_mut(items.len() - count);
    front[..count].swap_with_slice(back);
}

fn choose_pivot<V>(items: &[(&str, V)]) -> usize {
    let middle = items.len() / 2;
    let last = items.len() - 1;
    if items.len() <= ONE_SAMPLE_ITEMS_MAX {
        return middle;
    }
    if items.len() <= THREE_SAMPLES_ITEMS_MAX {
        return find_median(items, [0, middle, last]);
    }
    let step = items.len() / 8;
    let centers = [step, middle, last - step];
    find_median(items, centers.map(|at| find_median(items, [at - step, at, at + step])))
}

/// The one of three positions that has the median key.
fn find_median<V>(items: &[(&str, V)], [first, second, third]: [usize; 3]) -> usize {
    let is_less = |left: usize, right: usize| items[left].0 < items[right].0;
    let rises = is_less(first, second);
    let is_monotonic = if rises { is_less(second, third) } else { is_less(third, second) };
    if is_monotonic {
        second
    } else if rises == is_less(first, third) {
        third
    } else {
        first
    }
}
