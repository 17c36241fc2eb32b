//! The thread that samples the metrics, and their files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, SystemTime};

use prometheus::Registry;
use prometheus::proto::MetricFamily;

use super::evaluate::{MetricEvaluation, due_ms};
use super::frames::FrameWriter;
use super::query::{
    COARSE_SECONDS, FINE_SECONDS, FINE_SECONDS_MAX, MetricFunction, MetricQuery, MetricQueryError,
    MetricSeries,
};
use super::series;
use crate::{is_in_place, make_missing_folder, write_synced};

/// Samples in a file before it is compressed: an hour, and a day.
const FINE_FRAMES_MAX: u32 = 360;
const COARSE_FRAMES_MAX: u32 = 288;
/// Bytes in a file before it is compressed.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Bytes of samples that are read from one file: compressed ones may be damaged.
const READ_BYTES_MAX: u64 = 64 << 20;
const ZSTD_LEVEL: i32 = 6;
/// Similar names in an error.
const SIMILAR_MAX: usize = 5;

/// Bounds of the past.
#[derive(Clone, Copy, Debug)]
pub struct MetricLimits {
    /// Bytes of all files.
    pub bytes_max: u64,
    /// Seconds for which samples of every 5 minutes are kept.
    pub seconds_max: u64,
}

impl Default for MetricLimits {
    fn default() -> Self {
        Self { bytes_max: 64 << 20, seconds_max: 30 * 86_400 }
    }
}

/// The past of a node's metrics. Cheap to clone. The default one has none.
#[derive(Clone, Debug, Default)]
pub struct MetricHistory(Option<Arc<SharedHistory>>);

#[derive(Debug)]
struct SharedHistory {
    dir: PathBuf,
    registry: Registry,
    /// Ends the thread when it is dropped.
    _thread: Sender<()>,
}

impl MetricHistory {
    /// Begins to sample `registry`, and keeps the samples in `dir`.
    ///
    /// # Errors
    /// When the folder or the thread cannot be made.
    pub fn open(dir: &Path, registry: Registry, limits: MetricLimits) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let (thread, ended) = mpsc::channel();
        let sampler = MetricSampler {
            dir: dir.to_owned(),
            registry: registry.clone(),
            limits,
            fine: SampleFile::new(Resolution::Fine),
            coarse: SampleFile::new(Resolution::Coarse),
        };
        thread::Builder::new().name("metrics".to_owned()).spawn(move || sampler.run(&ended))?;
        Ok(Self(Some(Arc::new(SharedHistory { dir: dir.to_owned(), registry, _thread: thread }))))
    }

    /// The series of this node that `query` asks for. It reads files.
    ///
    /// # Errors
    /// When there is no answer.
    pub fn query(&self, query: &MetricQuery) -> Result<Vec<MetricSeries>, MetricQueryError> {
        let Some(shared) = &self.0 else { return Ok(Vec::new()) };
        let failed = |error: io::Error| MetricQueryError::Failed(error.to_string());
        let resolution = if query.is_fine { Resolution::Fine } else { Resolution::Coarse };
        let files = list(&shared.dir).map_err(failed)?;
        let files: Vec<_> = files.into_iter().filter(|f| f.resolution == resolution).collect();
        let mut evaluation = MetricEvaluation::new(query, resolution.interval_ms());
        // What a counter has risen by in the first step begins with the sample before.
        let from_ms = query.from_ms.saturating_sub(2 * resolution.interval_ms());
        // The sample that ends the last step may have come late, in a file of its own.
        let end_ms = query.end_ms().saturating_add(resolution.interval_ms());
        for (number, file) in files.iter().enumerate() {
            let ends_before = files.get(number + 1).is_some_and(|next| next.start_ms <= from_ms);
            if !ends_before && file.start_ms <= end_ms {
                evaluation.add(&file.read().map_err(failed)?, file.is_first)?;
            }
        }
        let is_counter = evaluation.found;
        let asks_rise = matches!(query.function, MetricFunction::Rate | MetricFunction::Increase);
        if is_counter == Some(false) && asks_rise {
            let text = "the metric is a gauge and has no rate; query its value instead";
            return Err(MetricQueryError::WrongFunction(text.to_owned()));
        }
        if is_counter.is_none() {
            self.explain_missing(&shared.registry.gather(), query)?;
        }
        Ok(evaluation.finish())
    }

    /// Why no sample has the metric: it may be new.
    fn explain_missing(
        &self,
        families: &[MetricFamily],
        query: &MetricQuery,
    ) -> Result<(), MetricQueryError> {
        let (mut is_known, mut is_histogram, mut names) = (false, false, Vec::new());
        series::visit(families, |key, _| {
            let series = series::SeriesIdentity::parse(key);
            is_known |= series.name == query.series_name();
            is_histogram |= series.name.strip_suffix("_bucket") == Some(&query.metric);
            if !series.name.ends_with("_bucket") && !names.contains(&series.name) {
                names.push(series.name);
            }
        });
        if is_known {
            return Ok(());
        }
        if is_histogram {
            let text = "the metric is a histogram; query a quantile or the rate of `_count`";
            return Err(MetricQueryError::WrongFunction(text.to_owned()));
        }
        if names.contains(&query.metric) {
            let text = "the metric is not a histogram; query its value or rate";
            return Err(MetricQueryError::WrongFunction(text.to_owned()));
        }
        let shared_words = |name: &String| {
            let words = query.metric.split('_').filter(|word| *word != "aerodb");
            words.filter(|word| name.split('_').any(|other| other == *word)).count()
        };
        names.retain(|name| shared_words(name) > 0);
        names.sort_by_key(|name| (usize::MAX - shared_words(name), name.len()));
        names.truncate(SIMILAR_MAX);
        Err(MetricQueryError::UnknownMetric(names))
    }
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resolution {
    Fine,
    Coarse,
}

impl Resolution {
    const ALL: [Self; 2] = [Self::Fine, Self::Coarse];

    fn name(self) -> &'static str {
        match self {
            Self::Fine => "10s",
            Self::Coarse => "5m",
        }
    }

    fn interval_ms(self) -> u64 {
        1_000
            * match self {
                Self::Fine => FINE_SECONDS,
                Self::Coarse => COARSE_SECONDS,
            }
    }

    fn frames_max(self) -> u32 {
        match self {
            Self::Fine => FINE_FRAMES_MAX,
            Self::Coarse => COARSE_FRAMES_MAX,
        }
    }
}

/// A file of samples, by its name: `10s-1787306400000-first.samples`, and `.zst` once it is full.
#[derive(Clone, Debug)]
struct StoredSamples {
    resolution: Resolution,
    start_ms: u64,
    /// The first one of a process.
    is_first: bool,
    path: PathBuf,
    bytes: u64,
}

const COMPRESSED: &str = ".zst";

impl StoredSamples {
    fn of(path: PathBuf, bytes: u64) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let stem = name.strip_suffix(COMPRESSED).unwrap_or(name).strip_suffix(".samples")?;
        let mut parts = stem.splitn(3, '-');
        let (resolution, start, place) = (parts.next()?, parts.next()?, parts.next()?);
        let resolution = Resolution::ALL.into_iter().find(|known| known.name() == resolution)?;
        let (start_ms, is_first) = (start.parse().ok()?, place == "first");
        Some(Self { resolution, start_ms, is_first, path, bytes })
    }

    fn is_compressed(&self) -> bool {
        self.path.to_string_lossy().ends_with(COMPRESSED)
    }

    fn compressed_path(&self) -> PathBuf {
        let mut path = self.path.as_os_str().to_owned();
        path.push(COMPRESSED);
        path.into()
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let content = match self.is_compressed() {
            true => decompress(&self.path),
            false => match fs::read(&self.path) {
                // It was compressed meanwhile.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    decompress(&self.compressed_path())
                }
                content => content,
            },
        };
        match content {
            // It was removed meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            content => content,
        }
    }

    fn compress(&self) -> io::Result<()> {
        let content = zstd::bulk::compress(&fs::read(&self.path)?, ZSTD_LEVEL)?;
        let unfinished = self.path.with_extension("unfinished");
        write_synced(&unfinished, &content)?;
        fs::rename(&unfinished, self.compressed_path())?;
        fs::remove_file(&self.path)
    }
}

fn decompress(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    let file = zstd::stream::read::Decoder::new(File::open(path)?)?;
    let read = io::Read::read_to_end(&mut io::Read::take(file, READ_BYTES_MAX), &mut content);
    if let Err(error) = read {
        tracing::warn!(%error, path = %path.display(), "metric history file is corrupted");
    }
    Ok(content)
}

/// All files of samples, the oldest first.
fn list(dir: &Path) -> io::Result<Vec<StoredSamples>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // What is gone was removed while the folder was read.
        let Ok(found) = entry.metadata() else { continue };
        files.extend(StoredSamples::of(entry.path(), found.len()));
    }
    // Between two steps of `compress` a file is there in both forms.
    files.sort_by_key(|file| (file.start_ms, file.resolution, file.is_compressed()));
    files.dedup_by_key(|file| (file.start_ms, file.resolution));
    Ok(files)
}

/// The file that is being written.
struct SampleFile {
    resolution: Resolution,
    writer: FrameWriter,
    open: Option<(File, StoredSamples)>,
    frames: u32,
    last_ms: u64,
    is_first: bool,
}

impl SampleFile {
    fn new(resolution: Resolution) -> Self {
        let writer = FrameWriter::default();
        Self { resolution, writer, open: None, frames: 0, last_ms: 0, is_first: true }
    }

    /// Adds a sample if it is time for one. A full file is compressed.
    fn add(&mut self, dir: &Path, now_ms: u64, families: &[MetricFamily]) -> io::Result<()> {
        // By the clock, not by the sample before: after a late one the next would not be due.
        let interval_ms = self.resolution.interval_ms();
        let is_due = due_ms(now_ms, interval_ms) > due_ms(self.last_ms, interval_ms);
        // A clock that was set back begins a new file.
        let is_back = now_ms <= self.last_ms;
        if !is_due && !is_back {
            return Ok(());
        }
        if let Some((file, stored)) = &self.open
            && !is_in_place(file, &stored.path)
        {
            let path = stored.path.display();
            tracing::warn!(%path, "metric history file was deleted; starting a new one");
            (self.open, self.writer, self.frames) = (None, FrameWriter::default(), 0);
        }
        if is_back && self.open.is_some() {
            self.finish()?;
        }
        let frame = self.writer.frame(now_ms, |each| series::visit(families, each));
        let (file, stored) = match &mut self.open {
            Some(open) => open,
            none => none.insert(create(dir, self.resolution, now_ms, self.is_first)?),
        };
        file.write_all(&frame)?;
        stored.bytes += frame.len() as u64;
        (self.frames, self.last_ms, self.is_first) = (self.frames + 1, now_ms, false);
        match self.frames >= self.resolution.frames_max() || stored.bytes >= FILE_BYTES_MAX {
            true => self.finish(),
            false => Ok(()),
        }
    }

    /// Ends the file; the next sample begins another one.
    fn finish(&mut self) -> io::Result<()> {
        (self.writer, self.frames) = (FrameWriter::default(), 0);
        self.open.take().map_or(Ok(()), |(_, stored)| stored.compress())
    }
}

fn create(
    dir: &Path,
    resolution: Resolution,
    start_ms: u64,
    is_first: bool,
) -> io::Result<(File, StoredSamples)> {
    make_missing_folder(dir)?;
    let place = if is_first { "first" } else { "next" };
    let path = dir.join(format!("{}-{start_ms}-{place}.samples", resolution.name()));
    let file = OpenOptions::new().create(true).append(true).open(&path)?;
    Ok((file, StoredSamples { resolution, start_ms, is_first, path, bytes: 0 }))
}

struct MetricSampler {
    dir: PathBuf,
    registry: Registry,
    limits: MetricLimits,
    fine: SampleFile,
    coarse: SampleFile,
}

impl MetricSampler {
    fn run(mut self, ended: &Receiver<()>) {
        // Those of earlier processes.
        let tidied = list(&self.dir).and_then(|files| {
            files.iter().filter(|file| !file.is_compressed()).try_for_each(StoredSamples::compress)
        });
        if let Err(error) = tidied {
            tracing::warn!(%error, "failed to clean up metric history");
        }
        loop {
            let now_ms = now_ms();
            let sampled = self.sample(now_ms);
            if let Err(error) = sampled {
                tracing::warn!(%error, "metric history is temporarily not being stored");
                (self.fine.open, self.coarse.open) = (None, None);
                (self.fine.writer, self.coarse.writer) = Default::default();
            }
            let next_ms = FINE_SECONDS * 1_000 - now_ms % (FINE_SECONDS * 1_000);
            match ended.recv_timeout(Duration::from_millis(next_ms)) {
                Err(RecvTimeoutError::Timeout) => {}
                _ => break,
            }
        }
    }

    fn sample(&mut self, now_ms: u64) -> io::Result<()> {
        let families = self.registry.gather();
        let open = (self.fine.open.is_some(), self.coarse.open.is_some());
        self.fine.add(&self.dir, now_ms, &families)?;
        self.coarse.add(&self.dir, now_ms, &families)?;
        // Files are removed when one is finished or begun.
        match open == (self.fine.open.is_some(), self.coarse.open.is_some()) {
            true => Ok(()),
            false => self.remove_old(now_ms),
        }
    }

    fn remove_old(&self, now_ms: u64) -> io::Result<()> {
        let files = list(&self.dir)?;
        let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
        // The two that are being filled have to have room as well.
        let bytes_max = self.limits.bytes_max.saturating_sub(2 * FILE_BYTES_MAX);
        for resolution in Resolution::ALL {
            let seconds_max = match resolution {
                Resolution::Fine => FINE_SECONDS_MAX,
                Resolution::Coarse => self.limits.seconds_max,
            };
            let oldest = now_ms.saturating_sub(seconds_max * 1_000);
            let own: Vec<_> = files.iter().filter(|file| file.resolution == resolution).collect();
            for pair in own.windows(2) {
                // All samples of a file are older than the file that follows it.
                if bytes > bytes_max || pair[1].start_ms < oldest {
                    fs::remove_file(&pair[0].path)?;
                    bytes -= pair[0].bytes;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
