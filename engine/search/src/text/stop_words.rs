//! Stop words, which nearly every text of a language contains: articles, pronouns, prepositions,
//! and the single letters that remain after an apostrophe. An index keeps the list that it was
//! created with.

use super::language::TextLanguage;

/// The stop words of a language, separated by spaces and without accents.
pub(crate) const fn list_stop_words(language: TextLanguage) -> &'static str {
    match language {
        TextLanguage::English => {
            "a about after all also am an and any are as at be because been before being between both but by can could d \
             did do does doing don down during each few for from further had has have having he her here hers him his how i \
             if in into is it its just ll m me more most my no nor not now of off on once only or other our ours out over \
             own re s same she should so some such t than that the their theirs them then there these they this those \
             through to too under until up ve very was we were what when where which while who whom why will with would you \
             your yours"
        }
        TextLanguage::German => {
            "aber alle als also am an auch auf aus bei bin bis bist da damit dann das dass dein deine dem den der des dich \
             die dies diese dieser dieses dir doch du durch ein eine einem einen einer eines er es euch euer fur hat hatte \
             ich ihm ihn ihnen ihr ihre im in ist ja jede jeder jedes kann kein keine mein meine mich mir mit nach nicht \
             noch nun nur ob oder ohne sehr sein seine sich sie sind so uber um und uns unser unter vom von vor war waren \
             was weil wenn wer werden wie wir wird wo zu zum zur"
        }
        TextLanguage::French => {
            "a ai as au aux avec c ce ces cette d dans de des du elle elles en est et etait ete etre eu il ils j je l la \
             le les leur leurs lui m ma mais me meme mes moi mon n ne nos notre nous on ont ou par pas pour qu que qui s \
             sa sans se ses si son sont sur t ta te tes toi ton tu un une vos votre vous y"
        }
        TextLanguage::Spanish => {
            "a al algo ante antes como con contra cual cuando de del desde donde e el ella ellas ellos en entre era es esa \
             ese eso esta este esto fue ha han hasta hay la las le les lo los mas me mi mis mucho muy nada ni no nos o os \
             otra otro para pero poco por porque que quien se ser si sin sobre son su sus tambien te ti tu tus un una unas \
             uno unos y ya yo"
        }
        TextLanguage::Italian => {
            "a ad agli ai al all alla alle allo anche c che chi ci come con da dagli dai dal dall dalla dalle dallo degli \
             dei del dell della delle dello di dove e ed era fra gli ha hanno ho i il in io l la le lei li lo loro lui ma mi \
             ne negli nei nel nell nella nelle nello noi non o per perche piu quale quando questa questo qui se si sono su \
             sua sue sugli sui sul sull sulla sulle sullo suo suoi ti tra tu un una uno vi voi"
        }
        TextLanguage::Portuguese => {
            "a ao aos as ate com como da das de dela dele delas deles depois do dos e ela elas ele eles em entre era essa \
             esse esta este eu foi ha isso isto ja la lhe lhes mais mas me mesmo meu minha muito na nas nao nem no nos nossa \
             nosso num numa o os ou para pela pelas pelo pelos por qual quando que quem se sem ser seu seus so sua suas \
             tambem te tem um uma voce"
        }
        TextLanguage::Dutch => {
            "aan al alles als altijd ben bij daar dan dat de der deze die dit doch door een en er ge geen had heb hebben \
             heeft hem het hier hij hoe hun iemand iets ik in is ja je kan kon maar me meer men met mij mijn moet na naar \
             niet niets nog nu of om omdat ons ook op over te tegen toch toen tot u uit uw van veel voor want was wat we wel \
             werd wie wij wordt worden zal ze zich zij zijn zo zonder zou"
        }
        TextLanguage::Danish => {
            "af alle alt at blev bliver da de dem den denne der deres det dette dig din disse dog du efter eller en end er \
             et for fra ham han hans har havde hende hendes her hos hun hvad hvis hvor i ikke ind jeg jer kan kunne man mange \
             med meget men mig min mit mod ned noget nogle nu nar og ogsa om op os over pa sig sin sit skal skulle som sadan \
             thi til ud under var vi vil ville vor were"
        }
        TextLanguage::Norwegian => {
            "alle at av bare begge ble blir da de deg dem den denne der dere deres det dette din disse du eller en enn er et \
             etter for fordi fra ha hadde han hans har henne her hun hva hvem hvis hvor i ikke inn jeg kan kunne man mange \
             med meg men mer min mitt mot ned noe noen na nar og ogsa om opp oss over pa seg selv sin sitt skal skulle slik \
             som sa til ut under var vi vil ville vaere vart"
        }
        TextLanguage::Swedish => {
            "alla allt att av blev bli blir da de dem den denna deras dess det detta dig din dina ditt du dar efter ej eller \
             en er ett fran for ha hade han hans har henne hennes hon honom hur har i icke ingen inom inte jag ju kan kunde \
             man med mellan men mig min mina mitt mot mycket ni nu nar nagon nagot och om oss pa sedan sig sin sina sitt ska \
             skulle som sa till under upp ut vad var vara vem vi vid vilken"
        }
        TextLanguage::Russian => {
            "а без более бы был была были было быть в вам вас весь во вот все всего всех вы где да даже для до его ее если \
             есть еще же за здесь и из или им их к как ко когда кто ли либо мне может мы на над надо наш не него нее нет ни \
             них но ну о об однако он она они оно от очень по под при с со так также такой там те тем то того тоже той только \
             том ты у уже хотя чего чей чем что чтобы эта эти это этот я"
        }
        _ => "",
    }
}
